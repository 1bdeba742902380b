import { X } from 'lucide-react';
import type { ReactNode } from 'react';
import { useEffect } from 'react';
import { generation } from '../api/memory.ts';
import { createStore, useStore } from '../store.ts';
import { IconButton } from './icon-button.tsx';
import { visibleText } from './visible-text.ts';

const VISIBLE_MS = 8000;

const current = createStore<{ readonly text: string } | undefined>(undefined);

const failures = createStore<readonly { readonly key: number; readonly content: ReactNode }[]>([]);
let failureCount = 0;

generation.subscribe(() => failures.set([]));

/** Reports the outcome of an action for some seconds. */
export function showToast(text: string): void {
  current.set({ text });
}

/** Removes the current toast, which could be taken for the outcome of the next action. */
export function hideToast(): void {
  current.set(undefined);
}

/** Reports an action that has failed, until the user dismisses the report. */
export function showFailure(content: ReactNode): void {
  failures.set([...failures.get(), { key: failureCount++, content }]);
}

/** The place of the current toast and of the failures, which screen readers announce. */
export function ToastHost(): ReactNode {
  const toast = useStore(current);
  const shown = useStore(failures);
  useEffect(() => {
    const timer = setTimeout(hideToast, VISIBLE_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  return (
    <div className="toasts">
      {shown.map(({ key, content }) => (
        <div key={key} className="toast" data-tone="danger" role="alert">
          <div>{content}</div>
          <IconButton
            icon={X}
            label="Dismiss"
            onClick={() => failures.set(shown.filter((other) => other.key !== key))}
          />
        </div>
      ))}
      <div role="status">
        {toast && (
          <div className="toast">
            <span>{visibleText(toast.text)}</span>
            <IconButton icon={X} label="Dismiss" onClick={hideToast} />
          </div>
        )}
      </div>
    </div>
  );
}
