import type { LucideIcon } from 'lucide-react';
import type { ReactNode } from 'react';

interface IconButtonProps {
  readonly icon: LucideIcon;
  readonly label: string;
  readonly onClick: () => void;
}

/** A button without text. Its label is its tooltip and its name for screen readers. */
export function IconButton({ icon: Icon, label, onClick }: IconButtonProps): ReactNode {
  return (
    <button type="button" className="icon" aria-label={label} title={label} onClick={onClick}>
      <Icon size={16} />
    </button>
  );
}
