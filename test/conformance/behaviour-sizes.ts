import { randomBytes } from 'node:crypto';
import { crc32 } from 'node:zlib';
import { expect, test } from '@jest/globals';
import { Broker } from '../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { Agent } from '../support/clients/agent.ts';
import { eventText, textContent } from '../support/clients/event-text.ts';
import { until } from '../support/inbox.ts';
import { Holder, Reader } from '../support/clients/stream-clients.ts';
import type { Deployment } from './deployment.ts';

/** Room for the fields around a payload or a content, in bytes. */
const ENVELOPE = 200;

/** Tests a task that reaches all default size limits at once. */
export function testLargestSizes(what: string, deploy: () => Promise<Deployment>): void {
  test(`${what}: the largest task with the largest events and result is resumed, stored and read back`, async () => {
    await using stack = new AsyncDisposableStack();
    const deployed = stack.adopt(await deploy(), (one) => one.remove());
    const { near, far, brokers } = deployed;
    const mailbox = deployed.name('large');
    const task = { mailbox, taskId: 'large' };
    const agent = stack.adopt(await Agent.connect(far), (one) => one.drop());
    const { taskBytes, chunkBytes, streamBytes } = agent.welcome!.limits!;
    const [payload, result] = [randomBytes(taskBytes - ENVELOPE), randomBytes(taskBytes - ENVELOPE)];
    const largeText = (): string => randomBytes((chunkBytes - ENVELOPE) / 2).toString('hex');
    await agent.attach(1, mailbox);
    expect((await agent.publish([{ id: task.taskId, to: mailbox, payload }])).refused).toEqual([]);

    // Inputs take most of the stream, because each delivery carries them in addition to the task.
    const inputs = Array.from({ length: streamBytes / chunkBytes - 2 }, largeText);
    const [chunk, state] = [largeText(), largeText()];
    let holder = await Holder.next(agent, mailbox);
    await holder.emit(chunk);
    for (const [index, input] of inputs.entries()) {
      await holder.suspend('more?', state);
      const questionNumber = await holder.questionAt(near);
      await near.call(Broker.method.sendInput, {
        ...task,
        questionNumber,
        inputId: `${index}`,
        content: textContent(input),
      });
      holder = await holder.next();
    }
    expect(crc32(holder.delivery.task!.payload)).toBe(crc32(payload));
    expect(checksums([holder.continuation.state, ...holder.continuation.inputs])).toEqual(
      checksums([state, ...inputs]),
    );
    // The record is full, so the write waits until the earlier events are sealed.
    expect(await holder.write({ chunks: [textContent(chunk)] })).toMatchObject({
      limit: 'limits.journalBytes',
      retryAfterMs: 10,
    });
    agent.complete(holder.lease, { payload: result });
    expect((await agent.settled()).refused).toEqual([]);

    const { state: shard, log } = brokers.map(({ broker }) => broker.ownerOf(mailbox)).find(Boolean)!;
    await until(() => shard.sequence >= log.logWriter.written && shard.records.bytes === 0);
    const reader = new Reader(near.subscribe(Broker.method.readEvents, task), 0);
    await reader.rest();
    const asked = inputs.flatMap((input, index) => ['question more?', `input ${index} ${input}`]);
    const { event: end } = reader.events.pop()!;
    expect(checksums(reader.events.map(eventText))).toEqual(
      checksums(['attempt 1', `output ${chunk}`, ...asked]),
    );
    expect(end.case === 'end' && [crc32(end.value.result!.payload), end.value.incomplete]).toEqual([
      crc32(result),
      false,
    ]);
    const { record } = await near.call(Broker.method.getTask, { ...task, includeHistory: true });
    expect([record?.payloadBytes, record?.resultBytes]).toEqual([payload.length, result.length]);
  });
}

/** Keeps the message of a failed comparison short. */
function checksums(texts: readonly string[]): number[] {
  return texts.map((text) => crc32(text));
}
