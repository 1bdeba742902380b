// @own-process because it would delay its group by minutes
import { readdirSync } from 'node:fs';
import { useOperator } from '../support/operator/harness.ts';

// The files of scenarios/ share one API server. SCENARIOS=lifecycle,api-faults selects some of them.
useOperator();

const selected = process.env['SCENARIOS']?.split(',').map((name) => `${name}.ts`);
for (const file of selected ?? readdirSync(`${import.meta.dirname}/scenarios`).sort())
  await import(`./scenarios/${file}`);
