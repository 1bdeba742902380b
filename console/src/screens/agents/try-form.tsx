import { Send } from 'lucide-react';
import type { ReactNode } from 'react';
import { useState } from 'react';
import { isJson } from '../../api/json.ts';
import { withStableKey } from '../../api/memory.ts';
import { newKey, request } from '../../api/request.ts';
import type { Card, TaskRef } from '../../api/types.ts';
import { ActionError, NamedFailure, useAction } from '../../components/action.tsx';
import { FieldInputs } from '../../components/field-inputs.tsx';
import type { FreeText } from '../../components/free-input.tsx';
import { freeBody, FreeInput } from '../../components/free-input.tsx';
import type { Field, Values } from '../../components/schema-fields.ts';
import { fieldsOf, payloadOf, valuesOf } from '../../components/schema-fields.ts';

interface TryFormProps {
  readonly mailbox: string;
  readonly card: Card | undefined;
  readonly onSent: (task: TaskRef) => void;
}

/** Publishes a task from the fields of the card's input schema, or from free text. */
export function TryForm({ mailbox, card, onSent }: TryFormProps): ReactNode {
  const fields = fieldsOf(card?.inputSchema);
  const [values, setValues] = useState<Values>(fields.map(({ initial }) => initial));
  const [free, setFree] = useState<FreeText | undefined>(
    fields.length > 0 ? undefined : { text: '', isJson: card?.inputSchema !== undefined },
  );
  const publish = async (): Promise<undefined> => {
    const { body, contentType } = freeBody(free ?? { text: payloadOf(fields, values), isJson: true });
    const { id } = await withStableKey(['publish', mailbox, contentType, body], newKey, (key) =>
      request('post', '/v1/mailboxes/{mailbox}/tasks', {
        path: { mailbox },
        headers: { 'content-type': contentType, 'idempotency-key': key },
        body,
      }),
    );
    onSent({ mailbox, id });
  };
  const action = useAction(publish, {
    report: (failure) => <NamedFailure name={`Send a task to ${mailbox}`} failure={failure} />,
  });
  const fill = (example: string): void => {
    const filled = valuesOf(fields, example);
    if (filled) setValues(filled);
    setFree(filled ? undefined : { text: example, isJson: /^\s*[[{]/.test(example) && isJson(example) });
  };
  const send = (
    <button className="primary" disabled={action.isPending}>
      <Send size={15} /> Send
    </button>
  );
  return (
    <form
      className="stack"
      onSubmit={(event) => {
        event.preventDefault();
        action.start();
      }}
    >
      <div className="actions">
        {card?.examples.map((example, index) => (
          <button key={index} type="button" title={example} onClick={() => fill(example)}>
            Example {index + 1}
          </button>
        ))}
        {fields.length > 0 && (
          <button
            type="button"
            onClick={() => setFree(free ? undefined : { text: draftOf(fields, values), isJson: true })}
          >
            {free ? 'Use the form' : 'Edit as JSON'}
          </button>
        )}
      </div>
      {free ? (
        <FreeInput label="Input" value={free} onChange={setFree}>
          {send}
        </FreeInput>
      ) : (
        <>
          <FieldInputs fields={fields} values={values} onChange={setValues} />
          <div className="actions end">{send}</div>
        </>
      )}
      <ActionError failure={action.failure} />
    </form>
  );
}

/** The values as JSON, or an empty object while a field is invalid. The form keeps its values. */
function draftOf(fields: readonly Field[], values: Values): string {
  try {
    return payloadOf(fields, values);
  } catch {
    return '{}';
  }
}
