import { create } from '@bufbuild/protobuf';
import { StepReplayCall } from '../../../../src/broker/repair/step-replay.ts';
import type { TaskStream } from '../../../../src/core/shard/task-streams.ts';
import { ReplayFromStepRequestSchema } from '../../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { decodeEvents } from '../../../../src/wire/native/streams/stream-events.ts';
import type { TaskFields } from '../../../../src/wire/native/tasks/task.ts';
import { InvariantViolation } from '../checkers/ledger.ts';
import type { ClusterWorld } from '../worlds/cluster-world.ts';

/** A replay begins at the first of these. */
export const REPEATED_STEPS = ['model', 'parse'];

/** An administrator who replays dead letters from a step, and who also sends outdated confirmations. */
export class Repairer {
  /** The last confirmation that was listed for each task. */
  private readonly listed = new Map<string, string>();
  private readonly used = new Set<string>();

  /** Confirms the last list of the task, and lists it again. */
  repair({ brokers, clock, ledger }: ClusterWorld, { to, id }: TaskFields): void {
    for (const broker of brokers) {
      const mailbox = broker.mailboxOf(to, id);
      if (!broker.ownerOf(mailbox)?.serving) continue;
      const call = (confirmations: string[], next: (confirmation: string) => void): void => {
        const fields = { mailbox, taskIds: [id], step: REPEATED_STEPS[0]!, confirmations };
        new StepReplayCall(broker, clock, create(ReplayFromStepRequestSchema, fields)).run((_, response) => {
          for (const { confirmation } of response?.tasks ?? []) next(confirmation);
        });
      };
      const last = this.listed.get(id);
      if (last)
        call([last], () => {
          if (this.used.has(last))
            ledger.violation ??= new InvariantViolation(`${id} is replayed twice with one confirmation`);
          this.used.add(last);
        });
      call([], (confirmation) => this.listed.set(id, confirmation));
    }
  }
}

/** Call when the log has the replay. No worker may get the task before all discards. */
export function checkDiscards(stream: TaskStream, fail: (what: string) => void): void {
  const events = decodeEvents(stream.slice());
  const discarded = events
    .slice(events.findLastIndex(({ event }) => event.case === 'attempt'))
    .flatMap(({ event }) => (event.case === 'step' && event.value.name) || []);
  if (discarded.join() !== REPEATED_STEPS.join()) fail(`is replayed with the discards [${discarded.join()}]`);
}
