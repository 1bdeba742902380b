import type { ReactNode } from 'react';

/** What a user has typed, and whether it is meant as JSON. */
export interface FreeText {
  readonly text: string;
  readonly isJson: boolean;
}

/** The body of a request. */
export interface Body {
  readonly body: string;
  readonly contentType: string;
}

interface FreeInputProps {
  readonly label: string;
  readonly required?: boolean;
  readonly value: FreeText;
  readonly onChange: (value: FreeText) => void;
  /** The submit button. */
  readonly children: ReactNode;
}

/** A field for text or JSON. Ctrl+Enter submits its form. */
export function FreeInput({ label, required, value, onChange, children }: FreeInputProps): ReactNode {
  return (
    <>
      <label className="field">
        <span>{label}</span>
        <textarea
          required={required}
          value={value.text}
          onChange={({ target }) => onChange({ ...value, text: target.value })}
          onKeyDown={({ key, ctrlKey, metaKey, currentTarget }) => {
            if (key === 'Enter' && (ctrlKey || metaKey))
              currentTarget.form?.querySelector<HTMLElement>('button.primary')?.click();
          }}
        />
      </label>
      <div className="actions spread">
        <label className="checkbox">
          <input
            type="checkbox"
            checked={value.isJson}
            onChange={({ target }) => onChange({ ...value, isJson: target.checked })}
          />
          Send as JSON
        </label>
        {children}
      </div>
    </>
  );
}

/** The body for what the user has typed. @throws Error if it is meant as JSON and is not valid. */
export function freeBody({ text, isJson }: FreeText): Body {
  if (!isJson) return { body: text, contentType: 'text/plain; charset=utf-8' };
  try {
    JSON.parse(text);
  } catch (cause) {
    throw new Error(`This is not valid JSON: ${(cause as Error).message}`, { cause });
  }
  return { body: text, contentType: 'application/json' };
}
