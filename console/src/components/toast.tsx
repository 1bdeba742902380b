import { X } from 'lucide-react';
import type { ReactNode } from 'react';
import { useEffect } from 'react';
import { createStore, useStore } from '../store.ts';
import { IconButton } from './icon-button.tsx';
import { visibleText } from './visible-text.ts';

const VISIBLE_MS = 8000;

const current = createStore<{ readonly text: string } | undefined>(undefined);

/** Reports the outcome of an action for some seconds. */
export function showToast(text: string): void {
  current.set({ text });
}

/** The place of the current toast, which screen readers announce. */
export function ToastHost(): ReactNode {
  const toast = useStore(current);
  useEffect(() => {
    const timer = setTimeout(() => current.set(undefined), VISIBLE_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  return (
    <div role="status">
      {toast && (
        <div className="toast">
          <span>{visibleText(toast.text)}</span>
          <IconButton icon={X} label="Dismiss" onClick={() => current.set(undefined)} />
        </div>
      )}
    </div>
  );
}
