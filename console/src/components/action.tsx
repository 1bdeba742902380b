import type { UseMutateFunction } from '@tanstack/react-query';
import { useMutation } from '@tanstack/react-query';
import type { ReactNode } from 'react';
import { useEffect, useRef, useState } from 'react';
import { generation } from '../api/memory.ts';
import { refresh } from '../api/polling.ts';
import { isOutcomeUnknown } from '../api/request.ts';
import { closeDialog, Dialog, openDialog } from './dialog.tsx';
import { Notice } from './notice.tsx';
import { hideToast, showFailure, showToast } from './toast.tsx';
import { visibleText } from './visible-text.ts';

/** Why the latest attempt of an action has failed. */
export interface Failure {
  readonly error: Error;
  /** This attempt or an earlier one has ended without a clear response. */
  readonly mayHaveActed: boolean;
}

/** The state of an action. */
export interface Action<Argument> {
  readonly start: UseMutateFunction<string | undefined, Error, Argument, number>;
  readonly isPending: boolean;
  readonly isSuccess: boolean;
  readonly failure: Failure | undefined;
}

interface ActionOptions<Argument> {
  /** Describes a failure outside of the form, if that is gone. */
  readonly report: (failure: Failure, argument: Argument) => ReactNode;
  /** An update of the screen may remove the form before the user has read its error. */
  readonly mayVanish?: boolean;
}

/** Runs a change, shows the sentence that it returns as a toast, and refreshes the screen. */
export function useAction<Argument = void>(
  run: (argument: Argument) => Promise<string | undefined>,
  { report, mayVanish = false }: ActionOptions<Argument>,
): Action<Argument> {
  const [failure, setFailure] = useState<Failure>();
  const isShown = useRef(false);
  const mayHaveActed = useRef(false);
  const onRemoval = useRef<() => void>(undefined);
  useEffect(() => {
    isShown.current = true;
    return () => {
      isShown.current = false;
      onRemoval.current?.();
    };
  }, []);
  const { mutate, isPending, isSuccess } = useMutation({
    mutationFn: run,
    networkMode: 'always',
    onMutate() {
      hideToast();
      setFailure(undefined);
      onRemoval.current = undefined;
      return generation.get();
    },
    onSuccess(outcome) {
      mayHaveActed.current = false;
      if (outcome !== undefined) showToast(outcome);
    },
    onError(error, argument, startedIn) {
      mayHaveActed.current ||= isOutcomeUnknown(error);
      const latest = { error, mayHaveActed: mayHaveActed.current };
      const show = (): void => {
        if (generation.get() === startedIn) showFailure(report(latest, argument));
      };
      setFailure(latest);
      if (!isShown.current) show();
      else if (mayVanish) onRemoval.current = show;
    },
    onSettled: refresh,
  });
  return { start: mutate, isPending, isSuccess, failure };
}

/** Says why an action has failed, and whether it may have taken effect. */
export function failureText({ error, mayHaveActed }: Failure): string {
  const reason = visibleText(error.message);
  if (!mayHaveActed) return reason;
  const doubt = isOutcomeUnknown(error)
    ? 'The action may have taken effect anyway.'
    : 'An earlier attempt may have taken effect.';
  return `${reason.replace(/\.$/, '')}. ${doubt}`;
}

/** A failure with the name of its action, for a place outside of the form. */
export function NamedFailure({
  name,
  failure,
}: {
  readonly name: string;
  readonly failure: Failure;
}): ReactNode {
  return (
    <>
      <strong>{visibleText(name)}</strong>
      <p>{failureText(failure)}</p>
    </>
  );
}

/** Shows the failure of an action in its form, if there is one. */
export function ActionError({ failure }: { readonly failure: Failure | undefined }): ReactNode {
  return failure && <Notice tone="danger">{failureText(failure)}</Notice>;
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
  /**
   * For an action that is not idempotent: how the user finds out whether it has taken effect. After a lost response, the
   * dialog shows this, and offers no second attempt.
   */
  readonly howToCheck?: string | undefined;
  /** Default: the button Back closes the dialog. */
  readonly onBack?: () => void;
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
  howToCheck,
  onBack = closeDialog,
  run,
}: Confirmation): ReactNode {
  const action = useAction(run, { report: (failure) => <NamedFailure name={title} failure={failure} /> });
  const mustCheck = howToCheck !== undefined && action.failure?.mayHaveActed === true;
  return (
    <Dialog title={title}>
      <form
        className="stack"
        onSubmit={(event) => {
          event.preventDefault();
          action.start(undefined, { onSuccess: closeDialog });
        }}
      >
        {children}
        <ActionError failure={action.failure} />
        {mustCheck && <p>{howToCheck}</p>}
        <div className="actions end">
          <button type="button" onClick={onBack}>
            Back
          </button>
          <button
            className={isDestructive ? 'danger' : 'primary'}
            disabled={action.isPending || isDisabled || mustCheck}
          >
            {action.isPending ? 'Working…' : verb}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
