import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import type { Broker } from '../../../../src/broker/broker.ts';
import type { Binding } from '../../../../src/broker/sessions/binding.ts';
import type { LocalSession } from '../../../../src/broker/sessions/registry.ts';
import { Attachments } from '../../../../src/api/sessions/attachments.ts';
import { AttachSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';

test('a delivery in flight during a placement change reaches its original attachment', () => {
  let partitions = ['type:ocr~0', 'type:ocr~1'];
  const broker = {
    shardMap: { partitions: () => partitions },
    shardOf: () => 0,
    binder: { attach() {}, detach() {}, createWindow: () => ({ addShare: () => ({}) }) },
  } as unknown as Broker;
  const session = { id: '0123456789abcdef' } as unknown as LocalSession;
  const limits = { maxAttachments: 9, maxAgents: 9, maxWindow: 9 };
  const attachments = new Attachments(broker, session, limits, () => {});
  const attach = create(AttachSchema, { attachment: 7, mailbox: 'type:ocr', window: 4 });
  attachments.add(attach, 0, () => {});
  const numbers = [...attachments.values()].map(({ spec }) => spec.number);
  partitions = ['type:ocr'];
  attachments.rebind();
  expect(numbers.map((number) => attachments.numberOf(number))).toEqual([7, 7]);
  attachments.remove(7);
  expect(numbers.map((number) => attachments.numberOf(number))).toEqual([7, 7]);
});

test('an attachment that is repeated before an owner serves it is confirmed once', () => {
  const bindings: Binding[] = [];
  const broker = {
    shardMap: { partitions: (mailbox: string) => [mailbox] },
    shardOf: () => 0,
    binder: { attach: (binding: Binding) => bindings.push(binding), resize() {} },
  } as unknown as Broker;
  const session = { id: '0123456789abcdef' } as unknown as LocalSession;
  const limits = { maxAttachments: 9, maxAgents: 9, maxWindow: 9 };
  const attachments = new Attachments(broker, session, limits, () => {});
  const answers: string[] = [];
  const attach = create(AttachSchema, { attachment: 1, mailbox: 'planner', window: 4 });
  attachments.add(attach, 0, () => answers.push('first'));
  attachments.add(attach, 0, () => answers.push('again'));
  expect(answers).toEqual([]);
  for (const binding of bindings) attachments.served(binding);
  expect(answers).toEqual(['again']);
  attachments.add(attach, 0, () => answers.push('and again'));
  expect(answers).toEqual(['again', 'and again']);
});
