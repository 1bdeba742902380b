import { setTimeout as sleep } from 'node:timers/promises';
import { Admin, Broker } from '../../../src/client/index.ts';
import { median } from '../figures.ts';
import { MAILBOX, Trickle } from '../load/trickle.ts';
import { onReplicas, withNats } from '../nats.ts';
import type { Rig, RunningBroker } from '../rig.ts';

/** The number of planned moves in a round. */
export const MOVES = 8;

/** Pauses in milliseconds, and the tasks that were delivered twice. */
export interface Pauses {
  readonly medianMoveMs: number;
  readonly longestMoveMs: number;
  readonly killMs: number;
  readonly twiceInMoves: number;
  readonly twiceAfterKill: number;
}

/** Measures how long clients wait while a shard changes its owner: as planned, and after a crash. */
export function moveAndKill(rig: Rig): Promise<Pauses> {
  return withNats((nats) =>
    rig.brokers(() => ({ ...onReplicas([nats]), 'cluster-sessions': 'stay' }), 3, measure),
  );
}

async function measure(brokers: readonly RunningBroker[]): Promise<Pauses> {
  const trickle = await Trickle.start(brokers[2]!.port);
  const { shard } = await trickle.hub.call(Broker.method.locate, { mailbox: MAILBOX });
  const moveTo = async (index: number): Promise<number> => {
    trickle.resetPauses();
    await trickle.hub.call(Admin.method.moveShard, { shard, broker: `b${index}` });
    while ((await brokers[index]!.child.call('owned', [MAILBOX])).length === 0) await sleep(20);
    await sleep(200);
    return trickle.settledPause();
  };
  // Lets the shards spread over the brokers.
  await sleep(2000);
  // Not measured, because the shard may be there already.
  await moveTo(1);
  const moves: number[] = [];
  for (let move = 0; move < MOVES; move++) moves.push(await moveTo(move % 2));
  const twiceInMoves = trickle.redelivered;
  trickle.resetPauses();
  brokers[(MOVES - 1) % 2]!.child.kill();
  await sleep(2500);
  const killMs = await trickle.settledPause();
  await trickle.finish();
  return {
    medianMoveMs: median(moves),
    longestMoveMs: Math.max(...moves),
    killMs,
    twiceInMoves,
    twiceAfterKill: trickle.redelivered - twiceInMoves,
  };
}
