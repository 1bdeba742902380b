import { X } from 'lucide-react';
import type { ReactNode } from 'react';
import { useId, useLayoutEffect, useRef } from 'react';
import { createStore, useStore } from '../store.ts';
import { IconButton } from './icon-button.tsx';
import { visibleText } from './visible-text.ts';

const current = createStore<ReactNode>(undefined);

/** Shows a {@link Dialog} outside of the screen, so that it stays open if the row that opened it disappears. */
export function openDialog(dialog: ReactNode): void {
  current.set(dialog);
}

/** Closes the open dialog, if there is one. */
export function closeDialog(): void {
  current.set(undefined);
}

/** The place of the open dialog. */
export function DialogHost(): ReactNode {
  return useStore(current);
}

/** A modal dialog, for {@link openDialog}. */
export function Dialog({
  title,
  children,
}: {
  readonly title: string;
  readonly children: ReactNode;
}): ReactNode {
  const element = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const dialog = element.current!;
    dialog.showModal();
    // Closing, unlike removing, returns the focus to the button that opened the dialog.
    return () => dialog.close();
  }, []);
  return (
    <dialog ref={element} aria-labelledby={id} onCancel={closeDialog}>
      <h2 id={id}>{visibleText(title)}</h2>
      {children}
      <IconButton icon={X} label="Close" onClick={closeDialog} />
    </dialog>
  );
}
