import { peerVersions, pythonVersions } from '../compare/versions.ts';
import type { Report } from '../report.ts';
import type { Rig } from '../rig.ts';
import { HEADLINE_MS } from '../rounds.ts';
import { reportOf } from '../streams/page.ts';
import { PYTHON } from '../streams/python-program.ts';
import type { Method } from '../streams/runs.ts';
import { measureStreams } from '../streams/runs.ts';

const FULL: Method = {
  quick: false,
  load: { rampMs: 1200, warmMs: 1800, measureMs: 3000 },
  trial: { rampMs: 1200, warmMs: 600, measureMs: 2000 },
  confirmMs: HEADLINE_MS,
  perDoubling: 5,
};
const QUICK: Method = { ...FULL, quick: true, confirmMs: 2000, perDoubling: 2 };

/** Measures tokens at a model's pace, beside Redis Streams and Pydantic AI without a broker. */
export async function streams(rig: Rig): Promise<Report> {
  const method = rig.quick ? QUICK : FULL;
  const redis = peerVersions().filter((version) => version.startsWith('Redis'));
  const packages = pythonVersions(PYTHON, ['redis', 'hiredis', 'uvloop', 'pydantic-ai-slim', 'uvicorn']);
  return reportOf(await measureStreams(rig, method), method, [...redis, ...packages]);
}
