import { expect } from '@jest/globals';
import { PermanentError } from '../../../src/client/index.ts';
import { hold } from './handlers.ts';
import type { Namespace } from './namespace.ts';

/** A name with markup, quotes, URL syntax, a bidi override and a long word. `label` tells the fields apart. */
export function name(label: string): string {
  return `${label}<img src=x onerror=alert(1)>"'&amp;%2F%/../?a=\u202eb${'W'.repeat(100)}`;
}

/** Like {@link name}, with what only free text may contain. */
export function text(label: string): string {
  return `${name(label)}#</pre><script>alert(2)</script>${'M'.repeat(300)}`;
}

/** How the console shows a {@link name} or a {@link text}. */
export function escaped(hostile: string): string {
  return hostile.replaceAll('\u202e', '<U+202E>');
}

/** A running task with a sub-task. */
export const RUNNING = { mailbox: name('busy'), id: `${name('running')}#` };
/** The sub-task, which has no worker. */
export const QUEUED = { mailbox: name('idle'), id: name('queued') };
/** A dead letter. */
export const FAILED = { mailbox: name('flaky'), id: name('failed') };
/** A task with an open question. */
export const ASKING = { mailbox: name('curious'), id: name('asking') };
/** A task that has asked, got an answer, and succeeded. */
export const ANSWERED = { mailbox: name('curious'), id: name('answered') };

/** Fills a namespace with agents and tasks that have hostile text in every field that the console shows. */
export async function populate(namespace: Namespace): Promise<void> {
  const worker = await namespace.agent(name('executor'), name('client'));
  await worker.work(
    RUNNING.mailbox,
    async (task, context) => {
      await context.step(name('step'), () => context.emit(text('chunk')), { key: name('key') });
      context.progress(40, name('progress'));
      return hold(task, context);
    },
    {
      description: text('description'),
      tags: [name('tag').slice(0, 60)],
      examples: [text('example')],
      input: {
        type: 'object',
        properties: {
          [name('property')]: { type: 'string', description: text('hint') },
          choice: { title: name('title'), enum: [name('option')] },
        },
      },
      output: { description: name('schema') },
    },
  );
  await worker.work(FAILED.mailbox, () => {
    throw Object.assign(new PermanentError(text('error')), { stack: text('stack') });
  });
  await worker.work(ASKING.mailbox, (_task, { inputs, suspend }) =>
    inputs.length === 0 ? suspend(text('question')) : text('result'),
  );

  const fields = {
    payload: text('payload'),
    contentType: 'text/html',
    type: name('type'),
    requester: name('requester'),
    contextId: name('context'),
    fairnessKey: name('fair'),
    headers: { [name('header')]: text('value') },
  };
  for (const [index, { mailbox, id }] of [RUNNING, FAILED, ASKING, ANSWERED].entries())
    await namespace.publish(mailbox, id, { ...fields, serialKey: `${name('serial')}${index}` });
  await namespace.publish(QUEUED.mailbox, QUEUED.id, { parent: RUNNING, cost: 3 });
  await namespace.expectTask(ANSWERED, { state: 'suspended' });
  await worker.answer(ANSWERED, text('answer'));
  const throttle = `/v1/throttles/${encodeURIComponent(`type:${name('glob')}`)}?limit=5`;
  expect(await namespace.http.get(throttle, { method: 'PUT' })).toMatchObject({ status: 200 });
  await namespace.expectIds('/v1/tasks', [FAILED.id, ANSWERED.id]);
}
