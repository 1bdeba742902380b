import type { Delivery, Settlement, Write } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { WaitKind } from '../../../src/wire/gen/agenthub/v1/stream_pb.ts';
import type { SeededRandom } from '../../support/random.ts';
import type { Mutation } from './interrupter.ts';
import type { Program } from './program.ts';

/**
 * Chooses the code of each run of one task. The code changes only while the task waits or is held. It does not change
 * during a delay between tries, because a body that has read the number of its try may make other calls in the next one.
 *
 * `rollback`: the new code is deployed at a random wait, and a hold undoes the last deployment. `mixed`: any worker is next.
 */
export class Deployment implements Mutation {
  private readonly codes: Program[];
  private readonly mode: 'rollback' | 'mixed';
  private readonly random: Pick<SeededRandom, 'chance'>;
  private readonly retryDelays = new Set<string>();
  private isDeployed = false;

  constructor(
    before: Program,
    after: Program,
    mode: Deployment['mode'],
    random: Pick<SeededRandom, 'chance'>,
  ) {
    this.codes = [before, after];
    this.mode = mode;
    this.random = random;
  }

  readonly delivery = ({ task }: Delivery): void => {
    task!.payload = Buffer.from(JSON.stringify(this.codes[0]));
  };

  readonly write = ({ entries }: Write): void => {
    for (const { entry } of entries)
      if (entry.case === 'openWait' && entry.value.kind === WaitKind.RETRY)
        this.retryDelays.add(entry.value.id);
  };

  readonly settlement = ({ verdict }: Settlement): void => {
    if (verdict.case !== 'released') return;
    const { held, suspension } = verdict.value;
    // The broker may keep a held task until another worker starts, but here one worker stands for all.
    if (held !== '') Object.assign(verdict.value, { held: '', afterMs: 1 });
    else if (suspension?.idle?.event?.quietMs !== 0) return;
    else if (suspension.idle.waits.some((id) => this.retryDelays.has(id))) return;
    this.chooseCode(held !== '');
  };

  /** Chooses the code of the next run. */
  chooseCode(isHeld = false): void {
    if (this.mode === 'rollback' && this.isDeployed ? isHeld : this.random.chance(0.7)) {
      this.codes.reverse();
      this.isDeployed = true;
    }
  }
}
