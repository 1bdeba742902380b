import type { ReactNode } from 'react';
import { useRef } from 'react';
import { dropDraft, useDraft, withStableKey } from '../../api/memory.ts';
import { newKey, request, statusOf } from '../../api/request.ts';
import type { Task } from '../../api/types.ts';
import { ActionError, useAction } from '../../components/action.tsx';
import { FieldInputs } from '../../components/field-inputs.tsx';
import type { Body } from '../../components/free-input.tsx';
import { FreeInput, freeBody } from '../../components/free-input.tsx';
import type { Field, Values } from '../../components/schema-fields.ts';
import {
  choiceText,
  fieldOf,
  fieldsOf,
  jsonOf,
  payloadOf,
  reasonFieldOf,
} from '../../components/schema-fields.ts';
import { useNow } from '../../components/time.tsx';
import { duration } from '../../format.ts';
import { UserText } from '../../components/user-text.tsx';
import { visibleText } from '../../components/visible-text.ts';
import type { Asked } from './failed-answer.tsx';
import { BOOLEAN_LABELS, FailedAnswer } from './failed-answer.tsx';

/** More choices than this are a list instead of buttons. */
const MAX_BUTTONS = 8;
const LABEL = 'Your answer';

interface AnswerFormProps extends Asked {
  /** Identifies the question. What the user has typed outlives the form under this name. */
  readonly draft: string;
}

/** Sends the answer to a question: from buttons or fields if the question's schema allows that, or as free text. */
export function AnswerForm({ draft, ...asked }: AnswerFormProps): ReactNode {
  const { task, question, isListedOnly } = asked;
  const { mailbox, id } = task;
  const { number, schema, timeoutAt } = question;
  const sent = useRef<string>(undefined);
  const answer = async (bodyOf: () => Body): Promise<string> => {
    sent.current = undefined;
    const { body, contentType } = bodyOf();
    sent.current = body;
    await (isListedOnly ? checkStillListed(task) : checkSameTask(task));
    await withStableKey(['answer', draft, contentType, body], newKey, (key) =>
      request('post', '/v1/mailboxes/{mailbox}/tasks/{id}/input', {
        path: { mailbox, id },
        query: { question: number },
        headers: { 'content-type': contentType, 'idempotency-key': key },
        body,
      }),
    );
    dropDraft(draft);
    return 'Sent the answer.';
  };
  const action = useAction(answer, {
    report: (failure) => <FailedAnswer {...asked} answer={sent.current} failure={failure} />,
    mayVanish: true,
  });
  const sender = { send: action.start, disabled: action.isPending || action.isSuccess, draft };
  const whole = fieldOf(schema, LABEL);
  const fields = fieldsOf(schema);
  const reason = reasonFieldOf(schema);
  return (
    <div className="answer">
      {reason ? (
        <ApprovalAnswer field={reason} {...sender} />
      ) : whole.kind === 'choice' && whole.choices.length <= MAX_BUTTONS ? (
        <ChoiceAnswer choices={whole.choices} {...sender} />
      ) : fields.length > 0 ? (
        <FieldsAnswer fields={fields} encode={(values) => payloadOf(fields, values)} {...sender} />
      ) : whole.kind === 'text' || whole.kind === 'json' ? (
        <FreeAnswer schema={whole.kind === 'json' ? schema : undefined} {...sender} />
      ) : (
        <FieldsAnswer fields={[whole]} encode={(values) => jsonOf(whole, values[0]!)} {...sender} />
      )}
      {timeoutAt && <Timeout at={timeoutAt} />}
      <ActionError failure={action.failure} />
    </div>
  );
}

/** A new task can have the id of an ended one, and then its questions have the same numbers. */
async function checkSameTask({ mailbox, id, acceptedAt }: Task): Promise<void> {
  const current = await request('get', '/v1/mailboxes/{mailbox}/tasks/{id}', {
    path: { mailbox, id },
    query: { peek: true },
  }).catch((error: unknown) => {
    // A repeated answer may have ended the task.
    if (statusOf(error) !== 404) throw error;
  });
  if (!current || current.finishedAt || current.acceptedAt === acceptedAt) return;
  throw new Error('The answer was not sent, because another task has this id now. Read its question.');
}

/** Like {@link checkSameTask}, without the permission to read the task. */
async function checkStillListed({ mailbox, id, acceptedAt }: Task): Promise<void> {
  const until = new Date(Date.parse(acceptedAt!) + 1).toISOString();
  const { tasks } = await request('get', '/v1/unfinished-tasks', {
    query: { mailbox, state: ['suspended'], idPrefix: id, since: acceptedAt!, until, pageSize: 1000 },
  });
  if (!tasks.some((task) => task.id === id))
    throw new Error('The answer was not sent, because the task is no longer waiting.');
}

interface Sender {
  /** An error of `bodyOf` is shown like a refusal. */
  readonly send: (bodyOf: () => Body) => void;
  readonly disabled: boolean;
  readonly draft: string;
}

function ApprovalAnswer({ field, ...sender }: Sender & { readonly field: Field }): ReactNode {
  const [values, setValues] = useDraft<Values>(sender.draft, ['']);
  const reason = values[0]!.trim();
  const encode = (choice: string): string =>
    reason === '' ? choice : JSON.stringify({ approved: choice === 'true', reason });
  return (
    <>
      <FieldInputs fields={[{ ...field, label: 'Reason' }]} values={values} onChange={setValues} />
      <ChoiceAnswer choices={['true', 'false']} encode={encode} {...sender} />
    </>
  );
}

interface ChoiceAnswerProps extends Sender, Pick<Field, 'choices'> {
  /** The JSON for a choice. Default: the choice itself. */
  readonly encode?: (choice: string) => string;
}

function ChoiceAnswer({ choices, encode = String, send, disabled }: ChoiceAnswerProps): ReactNode {
  return (
    <div className="actions" role="group" aria-label={LABEL}>
      {choices.map((text) => (
        <button
          key={text}
          disabled={disabled}
          onClick={() => send(() => freeBody({ text: encode(text), isJson: true }))}
        >
          <UserText text={BOOLEAN_LABELS[text] ?? choiceText(text)} />
        </button>
      ))}
    </div>
  );
}

interface FieldsAnswerProps extends Sender {
  readonly fields: readonly Field[];
  /** The JSON for the values. */
  readonly encode: (values: Values) => string;
}

function FieldsAnswer({ fields, encode, send, disabled, draft }: FieldsAnswerProps): ReactNode {
  const [values, setValues] = useDraft<Values>(
    draft,
    fields.map(({ initial }) => initial),
  );
  return (
    <Form onSubmit={() => send(() => freeBody({ text: encode(values), isJson: true }))}>
      <FieldInputs fields={fields} values={values} onChange={setValues} />
      <div className="actions end">
        <button className="primary" disabled={disabled}>
          Answer
        </button>
      </div>
    </Form>
  );
}

/** `schema` is one that no field can express. */
function FreeAnswer({ schema, send, disabled, draft }: Sender & { readonly schema: unknown }): ReactNode {
  const [input, setInput] = useDraft(draft, { text: '', isJson: schema !== undefined });
  return (
    <Form onSubmit={() => send(() => freeBody(input))}>
      <FreeInput label={LABEL} required value={input} onChange={setInput}>
        <button className="primary" disabled={disabled}>
          Answer
        </button>
      </FreeInput>
      {schema !== undefined && (
        <details>
          <summary>Schema of the answer</summary>
          <pre>{visibleText(JSON.stringify(schema, undefined, 2))}</pre>
        </details>
      )}
    </Form>
  );
}

function Form({ onSubmit, children }: { onSubmit: () => void; children: ReactNode }): ReactNode {
  return (
    <form
      className="answer"
      onSubmit={(event) => {
        event.preventDefault();
        onSubmit();
      }}
    >
      {children}
    </form>
  );
}

function Timeout({ at }: { readonly at: string }): ReactNode {
  return <small>The question times out in {duration(Date.parse(at) - useNow())}.</small>;
}
