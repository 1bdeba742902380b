import type { MessageInitShape } from '@bufbuild/protobuf';
import type { CostAccount, RunningCost } from '../../core/cost/account.ts';
import type * as pb from '../gen/agenthub/v1/stream_pb.ts';

/** An account as an `agenthub.v1.CostAccount`. */
export function accountMessage({
  version,
  deliveries,
}: CostAccount): MessageInitShape<typeof pb.CostAccountSchema> {
  return {
    version,
    deliveries: deliveries.map(({ reported, steps, isSettled, ...name }) => ({
      ...name,
      ...(reported !== undefined && { reported }),
      steps: Array.from(steps, ([id, cost]) => ({ id, cost })),
      settled: isSettled,
    })),
  };
}

/** The inverse of {@link accountMessage}. */
export function accountOf({ version, deliveries }: pb.CostAccount): CostAccount {
  return {
    version,
    deliveries: deliveries.map(({ tag, delivery, epoch, reported, estimated, steps, settled }) => ({
      tag,
      delivery,
      epoch,
      reported,
      ...(estimated > 0 && { estimated }),
      steps: new Map(steps.map(({ id, cost }) => [id, cost])),
      isSettled: settled,
    })),
  };
}

/** The sums of a descendant as an `agenthub.v1.RunningCost`. */
export function runningMessage({
  reported,
  reserved,
  version,
}: RunningCost): MessageInitShape<typeof pb.RunningCostSchema> {
  return { reported: BigInt(reported), reserved: BigInt(reserved), version };
}

/** The inverse of {@link runningMessage}. */
export function runningOf({ reported, reserved, version }: pb.RunningCost): RunningCost {
  return { reported: Number(reported), reserved: Number(reserved), version };
}
