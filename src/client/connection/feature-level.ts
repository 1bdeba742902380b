import { isMessage } from '@bufbuild/protobuf';
import { HubError } from '../../std/errors.ts';
import { JOURNAL_LEVEL, REPLAY_LEVEL } from '../../wire/feature-level.ts';
import { ReplayDeadLettersRequestSchema } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { brand } from '../brand.ts';

/** The lowest feature level with task events, suspension, history, the registry and scheduling keys. */
export const STREAMS_LEVEL = 3;

/** The refusal of a feature that a retry of the task would meet again. */
export class UnsupportedError extends HubError {
  constructor(message: string) {
    super('precondition', message);
  }
}
brand(UnsupportedError, 'UnsupportedError');

/** The error for a feature of {@link STREAMS_LEVEL} on an older broker. */
export function brokerTooOld(feature: string, field?: string): HubError {
  return new HubError('precondition', `this broker is too old for ${feature}; upgrade the broker`, { field });
}

/** @throws HubError `precondition` if the broker or its cluster is below {@link JOURNAL_LEVEL}. */
export function checkJournalLevel(brokerLevel: number, clusterLevel: number, feature: string): void {
  if (brokerLevel < JOURNAL_LEVEL) throw new UnsupportedError(brokerTooOld(feature).message);
  if (clusterLevel < JOURNAL_LEVEL)
    throw new UnsupportedError(
      'some brokers of the cluster have an earlier version, without steps, waits and named inputs; update them first',
    );
}

/** @throws HubError `precondition` if the broker's `level` is below {@link STREAMS_LEVEL}. */
export function checkStreamsLevel(level: number, feature: string, field?: string): void {
  if (level < STREAMS_LEVEL) throw brokerTooOld(feature, field);
}

/** The error for a request with a field that a broker of this level would ignore. */
export function requestRefusal(level: number, request: unknown): HubError | undefined {
  const raisesBudget = isMessage(request, ReplayDeadLettersRequestSchema) && request.budget > 0n;
  return raisesBudget && level < REPLAY_LEVEL ? brokerTooOld('raising a budget', 'budget') : undefined;
}
