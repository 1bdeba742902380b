import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import type { BaselineRow } from '../baseline/row.ts';
import { withVersion } from '../versions.ts';
import { CONTENDERS } from './contenders.ts';
import { runContender } from './run.ts';

const TYPESCRIPT = CONTENDERS.find(({ name }) => name === 'TypeScript: AgentHub')!;

/** The row of `make bench-baseline`. Each version runs with its own TypeScript SDK. */
export const TYPESCRIPT_ROW: BaselineRow = {
  figures: ['requests of 8 KB/s', 'one request at a time, p50, ms'],
  measure: (rig, version) =>
    withVersion(rig, version, {}, async (_, { daemon }) => {
      const contender = { ...TYPESCRIPT, client: { ...TYPESCRIPT.client, sdk: version.sdk } };
      const dir = mkdtempSync(join(rig.folder, 'round-trips-'));
      const { medium, single } = await runContender(rig, contender, { daemons: [daemon] }, dir);
      return [medium.perSecond, single.p50Ms];
    }),
};
