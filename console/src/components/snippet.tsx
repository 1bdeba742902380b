import { Copy } from 'lucide-react';
import type { ReactNode } from 'react';
import { useRef, useState } from 'react';
import { IconButton } from './icon-button.tsx';

/** A command or code, with a button that copies it. */
export function Snippet({ text }: { readonly text: string }): ReactNode {
  const code = useRef<HTMLPreElement>(null);
  const [status, setStatus] = useState('');
  const copy = async (): Promise<void> => {
    try {
      await navigator.clipboard.writeText(text);
      setStatus('Copied');
    } catch {
      // Browsers have no clipboard API on plain HTTP, except at localhost.
      getSelection()?.selectAllChildren(code.current!);
      setStatus('Selected: press Ctrl+C');
    }
  };
  return (
    <div className="snippet">
      <pre ref={code}>{text}</pre>
      <small role="status">{status}</small>
      <IconButton icon={Copy} label="Copy" onClick={() => void copy()} />
    </div>
  );
}
