import { describe, expect, test } from '@jest/globals';
import {
  type Checkpoint,
  readCheckpoint,
  restoreChosenIds,
  writeCheckpoint,
} from '../../../../../src/broker/owner/log/checkpoint.ts';
import { ShardState } from '../../../../../src/core/shard/state.ts';

describe('checkpoints', () => {
  const state = new ShardState(3);
  state.sequence = 2 ** 40;
  state.dedup.finish(state.dedup.admit(1, 2, 3, 4), 5);
  state.undropped.set(2 ** 50, 2 ** 31);
  state.outbox.forwarded(2, 7);
  state.outbox.receive(1, 2 ** 35);
  state.pendingReplies.add('id', { mailbox: 'coder', type: 'ocr', requester: 'planner#ü' });
  state.repliedTasks.add('id', { mailbox: 'tester', type: '', requester: '' });
  const bytes = writeCheckpoint(state);

  test('a checkpoint has all state that truncation would lose', () => {
    expect(readCheckpoint(bytes)).toEqual({
      sequence: 2 ** 40,
      floor: 2 ** 40 + 1,
      ring: expect.objectContaining({ length: 17 }) as unknown as Uint8Array,
      undropped: [[2 ** 50, 2 ** 31]],
      forwarded: [0, 0, 7],
      received: [0, 2 ** 35, 0],
      chosenIds: bytes.subarray(0, 0),
      pendingReplies: [...state.pendingReplies.entries()],
      repliedTasks: [...state.repliedTasks.entries()],
    } satisfies Checkpoint);
    const again = new ShardState(3);
    again.dedup.importRing(readCheckpoint(bytes).ring);
    expect(again.dedup.outcome(again.dedup.find(1, 2, 3, 4))).toBe(5);
  });

  test('a checkpoint has the homes of ended ids', () => {
    const [source, { dedup }] = [new ShardState(1), new ShardState(1)];
    const home = { mailbox: 'type:ocr~1', to: 'type:ocr', generation: 'former' };
    source.dedup.finish(source.dedup.admit(1, 1, 1, 1, 7), 1);
    source.dedup.remember({ hash: Uint32Array.of(1, 2, 3, 4), outcome: 1, fingerprint: 7, word: 9 }, home);
    restoreChosenIds(dedup, readCheckpoint(writeCheckpoint(source)));
    const { homes } = dedup;
    const [homeless, entry] = [dedup.find(1, 1, 1, 1), dedup.find(1, 2, 3, 4)];
    expect([homes.get(homeless), homes.get(entry), homes.word(entry)]).toEqual([undefined, home, 9]);
    expect([...homes.generations.values()]).toEqual(['former']);
    dedup.adopt(1, 2, 3, 4, 0);
    expect([homes.size, homes.generations.size]).toEqual([0, 0]);
  });

  test('a checkpoint that is incomplete at any length is refused', () => {
    for (let length = 0; length < bytes.length; length++) {
      expect(() => readCheckpoint(bytes.subarray(0, length))).toThrow(
        expect.objectContaining({ name: 'RangeError' }),
      );
    }
  });
});
