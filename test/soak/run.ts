import assert from 'node:assert/strict';
import type { Hub, TaskRef } from '../../src/client/index.ts';
import type { Account } from './provider.ts';

/** A run that takes longer has failed. */
const RUN_TIMEOUT_MS = 300_000;

/**
 * Publishes a task, reads its stream, and approves its refund, without retries of its own. Rejects unless the result,
 * the text and the refund agree with the provider's account.
 *
 * @param onWait gets the time for which the reader has waited for a chunk, the question or the end
 */
export async function runAgent(
  hub: Hub,
  task: TaskRef,
  account: Account,
  onWait: (ms: number) => void,
): Promise<void> {
  using cleanup = new DisposableStack();
  cleanup.use(setTimeout(() => void hub.close({ graceMs: 0 }), RUN_TIMEOUT_MS));
  let last = performance.now();
  await hub.publish({ to: task.mailbox, id: task.id, retain: true });
  const stream = hub.events(task);
  const approved: string[] = [];
  let result;
  for await (const event of stream) {
    if (!['output', 'question', 'end'].includes(event.kind)) continue;
    onWait(performance.now() - last);
    last = performance.now();
    if (event.kind === 'end') result = event.result;
    if (event.kind !== 'question') continue;
    approved.push(`${event.content.json().cents}`);
    await hub.answer(task, true, { question: event.number });
  }

  assert.equal(result.error, '');
  checkRun({ texts: result.json(), shown: stream.text, approved }, account);
}

/** What the user of one run has seen. */
export interface SeenRun {
  /** The result: the text of each model call. */
  readonly texts: Readonly<Record<string, string>>;
  /** The text of the stream. */
  readonly shown: string;
  /** The amount of each question. */
  readonly approved: readonly string[];
}

/** Throws unless a run agrees with the provider's account. */
export function checkRun({ texts, shown, approved }: SeenRun, account: Account): void {
  for (const call of ['plan', 'orders', 'policy', 'answer'])
    assert.ok(account.responses.get(call)?.includes(texts[call]), `the model has not written the ${call}`);
  assert.equal(shown, texts.plan + texts.answer);
  assert.equal(approved.length, 1);
  assert.deepEqual(
    [...account.refunds].map((refund) => refund.split(' ').at(-1)),
    approved,
  );
}
