import type { UseMutationResult } from '@tanstack/react-query';
import { useMutation } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { useEffect, useRef } from 'react';
import { refresh } from '../api/polling.ts';
import { statusOf } from '../api/request.ts';
import { closeDialog, Dialog, openDialog } from './dialog.tsx';
import { Notice } from './notice.tsx';
import { showToast } from './toast.tsx';
import { visibleText } from './visible-text.ts';

/** Runs a change, shows the sentence that it returns as a toast, and refreshes the screen. */
export function useAction<Argument = void>(
  run: (argument: Argument) => Promise<string | undefined>,
): UseMutationResult<string | undefined, Error, Argument> {
  // The user may close the form before the answer arrives.
  const isShown = useRef(false);
  useEffect(() => {
    isShown.current = true;
    return () => void (isShown.current = false);
  }, []);
  return useMutation({
    mutationFn: run,
    networkMode: 'always',
    onSuccess: (outcome) => outcome !== undefined && showToast(outcome),
    onError: ({ message }) => !isShown.current && showToast(`The action has failed: ${message}`),
    onSettled: refresh,
  });
}

/** Says why an action has failed, if it has. */
export function ActionError({ error }: { readonly error: Error | null }): ReactNode {
  if (!error) return null;
  const isUnknown = statusOf(error) === 0 || statusOf(error) === 503;
  return (
    <Notice tone="danger">
      {visibleText(error.message)}
      {isUnknown && '. The action may have taken effect anyway.'}
    </Notice>
  );
}

/** An action that the user must confirm. */
export interface Confirmation {
  readonly title: string;
  /** What the action affects, or the fields that it needs. */
  readonly children: ReactNode;
  /** The text of the button. */
  readonly verb: string;
  readonly isDestructive?: boolean;
  readonly isDisabled?: boolean;
  /** Resolves with the outcome, as a sentence. */
  readonly run: () => Promise<string>;
}

/** Asks the user, and runs the action if the user agrees. */
export function confirmAction(confirmation: Confirmation): void {
  openDialog(<ConfirmDialog {...confirmation} />);
}

/** The dialog for a {@link Confirmation}. It stays open if the action fails. */
export function ConfirmDialog({
  title,
  children,
  verb,
  isDestructive,
  isDisabled,
  run,
}: Confirmation): ReactNode {
  const action = useAction(run);
  return (
    <Dialog title={title}>
      <form
        className="stack"
        onSubmit={(event) => {
          event.preventDefault();
          action.mutate(undefined, { onSuccess: closeDialog });
        }}
      >
        {children}
        <ActionError error={action.error} />
        <div className="actions end">
          <button type="button" onClick={closeDialog}>
            Back
          </button>
          <button className={isDestructive ? 'danger' : 'primary'} disabled={action.isPending || isDisabled}>
            {action.isPending ? 'Working…' : verb}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
