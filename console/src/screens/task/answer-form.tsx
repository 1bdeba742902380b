import type { ReactNode } from 'react';
import { useState } from 'react';
import { newKey, request } from '../../api/request.ts';
import type { TaskRef } from '../../api/types.ts';
import { ActionError, useAction } from '../../components/action.tsx';
import { FreeInput, freeBody } from '../../components/free-input.tsx';

interface AnswerFormProps {
  readonly task: TaskRef;
  /** The number of the question. The broker refuses the answer if the task has asked another one meanwhile. */
  readonly question: number;
}

/** Sends the answer to a task's question. */
export function AnswerForm({ task: { mailbox, id }, question }: AnswerFormProps): ReactNode {
  const [input, setInput] = useState({ text: '', isJson: false, key: newKey() });
  const action = useAction(async () => {
    const { body, contentType } = freeBody(input);
    await request('post', '/v1/mailboxes/{mailbox}/tasks/{id}/input', {
      path: { mailbox, id },
      query: { question },
      headers: { 'content-type': contentType, 'idempotency-key': input.key },
      body,
    });
    return 'Sent the answer.';
  });
  return (
    <form
      className="answer"
      onSubmit={(event) => {
        event.preventDefault();
        action.mutate();
      }}
    >
      <FreeInput
        label="Your answer"
        required
        value={input}
        onChange={(value) => setInput({ ...value, key: newKey() })}
      >
        <button className="primary" disabled={action.isPending || action.isSuccess}>
          Answer
        </button>
      </FreeInput>
      <ActionError error={action.error} />
    </form>
  );
}
