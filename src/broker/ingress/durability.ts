import type { Durability as Level, Log } from '../../log/log.ts';
import { DURABILITY } from '../../log/log.ts';
import { HubError } from '../../std/errors.ts';
import { Durability } from '../../wire/gen/agenthub/v1/session_pb.ts';

/** The value of `agenthub.v1.Durability` for the durability of a log. */
export function durabilityOf(durability: Level): Durability {
  return (DURABILITY.indexOf(durability) + 1) as Durability;
}

/** The error if the log can't provide the durability that a publisher requires. */
export function durabilityRefusal(
  { durability, copies = 1 }: Pick<Log, 'durability' | 'copies'>,
  required: number,
): HubError | undefined {
  // Data that one machine has synced survives a power failure, but not the loss of that machine.
  const unreplicated = required === Durability.REPLICATED && copies < 3;
  if (!unreplicated && required <= durabilityOf(durability)) return undefined;
  const message = `the highest durability of this broker is "${durability}"${unreplicated ? ', on one machine' : ''}`;
  return new HubError('precondition', message, { field: 'durability' });
}
