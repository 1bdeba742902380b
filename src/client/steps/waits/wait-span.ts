import { WaitEndSchema } from '../../../wire/gen/agenthub/v1/stream_pb.ts';
import type { Journal } from '../journal.ts';
import { endsMuting } from '../journal/muting.ts';
import type { Call } from '../order/call.ts';
import type { Scope } from '../scope.ts';

/** Records the span of a wait whose outcome the scope gets now, unless an earlier run or try may have got it. */
export function traceWait(journal: Journal, scope: Scope, call: Call, now: number): void {
  const wait = journal.waits.get(call.id);
  if (!wait?.ended || wait.isTraced || call.method === 'takeInputs' || call.outcome?.kind === 'cancelled')
    return;
  wait.isTraced = true;
  const { opened, ended, number = Infinity } = wait;
  // Only the first run after a suspension knows how far the previous run has come.
  const suspension = journal.continuesAttempt ? journal.muting.get(scope.id) : undefined;
  const isPastSuspension =
    suspension?.number === journal.progressNumber &&
    endsMuting(suspension, scope.scheduler!.order.handed, call.id, number);
  if (number <= journal.eventCount && !isPastSuspension) return;
  scope.span?.wait({
    id: call.id,
    method: call.method,
    name: opened.inputName,
    end: WaitEndSchema.value[ended.end]?.localName.toLowerCase() ?? '',
    startMs: call.openedAtMs ?? Number(opened.atMs),
    endMs: call.openedAtMs === undefined ? Number(ended.atMs) : now,
  });
}
