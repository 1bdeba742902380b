import { busLoad, CALLERS, CONNECTIONS } from '../load/bus.ts';
import type { Part } from '../part.ts';
import { cpuOf } from '../processes.ts';
import { durations } from '../report.ts';
import type { Rig } from '../rig.ts';
import { alternate, tableOf } from '../rounds.ts';
import { measured } from '../run.ts';

/** Measures unary publishes on the event bus. */
export async function unary(rig: Rig): Promise<Part> {
  const span = rig.quick ? { warmMs: 500, measureMs: 1000 } : { warmMs: 3000, measureMs: 2000 };
  const runs = await alternate(rig, {
    '`PublishTask`': () =>
      rig.broker({}, ({ child, port }) =>
        measured(
          () => cpuOf(child.pid),
          () => busLoad(port, span),
        ),
      ),
  });
  return {
    text: `
**Unary publishes.** Programs without an SDK make one gRPC call per task. Here ${CALLERS} callers in Go call \`eventbus.EventBus/PublishTask\` on
${CONNECTIONS} connections, and a subscriber must receive every task. ${durations(span)}`,
    tables: [
      tableOf('Unary publishes', runs, {
        'calls/s': ({ perSecond }) => perSecond,
        'server CPU, µs/call': ({ serversUs }) => serversUs,
      }),
    ],
    raw: runs,
  };
}
