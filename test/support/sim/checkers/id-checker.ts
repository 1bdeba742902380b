import { fromBinary } from '@bufbuild/protobuf';
import { bodyOf } from '../../../../src/broker/owner/base/task-fields.ts';
import { NO_LISTENER } from '../../../../src/broker/owner/log/state-listener.ts';
import { Kind } from '../../../../src/core/shard/task-table.ts';
import type { Clock } from '../../../../src/std/clock.ts';
import type { HubError } from '../../../../src/std/errors.ts';
import { TaskSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';
import { InvariantViolation } from './ledger.ts';
import type { ObserveShard } from './shadows.ts';

const PROMISED_MS = 600_000;

/** What a publisher asks for under an id that it has chosen. */
export interface ChosenRequest {
  readonly id: string;
  readonly payload: string;
  readonly requester: string;
}

/** Checks that a chosen id leads to the result of its request, and is not forgotten early. */
export class IdChecker {
  /** How many ids were used again after their time, and how many conflicts there were. */
  readonly counts = { reuses: 0, conflicts: 0 };
  private readonly clock: Clock;
  private readonly chosen = new Set<string>();
  /** The task that has each id. Whoever is acknowledged under the id gets the result of that task. */
  private readonly holders = new Map<string, ChosenRequest & { endedAt: number }>();
  private violation: string | undefined;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  readonly observe: ObserveShard = (_shard, state) => {
    const requestIn = (slot: number): ChosenRequest | undefined => {
      if (state.tasks.kind[slot] !== Kind.task) return undefined;
      const { id, payload, requester } = fromBinary(TaskSchema, bodyOf(state, slot));
      return this.chosen.has(id) ? { id, payload: Buffer.from(payload).toString(), requester } : undefined;
    };
    return {
      ...NO_LISTENER,
      arrived: (slot) => {
        const request = requestIn(slot);
        if (request) this.created(request);
      },
      removing: (slot) => {
        const holder = this.holders.get(requestIn(slot)?.id ?? '');
        if (holder) holder.endedAt = this.clock.now();
      },
    };
  };

  /** Call before a request is published. */
  published({ id }: ChosenRequest): void {
    this.chosen.add(id);
  }

  /** Call with the broker's answer to a request. */
  answered({ id, payload, requester }: ChosenRequest, error: HubError | undefined): void {
    const holder = this.holders.get(id);
    const isOwn = holder?.payload === payload && holder.requester === requester;
    if (!error && !isOwn)
      this.violation ??= `"${payload}" of ${requester} gets the result of another request under the id ${id}`;
    if (error?.code !== 'conflict') return;
    this.counts.conflicts++;
    if (isOwn) this.violation ??= `a true repeat of ${id} is refused`;
  }

  /** Call outside the broker's stack, where an exception could be caught. @throws InvariantViolation */
  check(): void {
    if (this.violation !== undefined) throw new InvariantViolation(this.violation);
  }

  private created(request: ChosenRequest): void {
    const age = this.clock.now() - (this.holders.get(request.id)?.endedAt ?? -Infinity);
    if (age < PROMISED_MS) this.violation ??= `the id ${request.id} was forgotten after ${age} ms`;
    else if (age < Infinity) this.counts.reuses++;
    this.holders.set(request.id, { ...request, endedAt: Infinity });
  }
}
