/** Runs scenarios, and prints their outcomes. Arguments: the broker, the two bundles of copy.ts, and the scenarios' names. */
import { createRequire } from 'node:module';
import { messageOf } from '../../../src/std/errors.ts';
import { MockProvider } from '../frameworks/ai-sdk/provider.ts';
import { MIXED_VERSIONS, SCENARIOS } from './scenarios.ts';

const [address, first, second, ...names] = process.argv.slice(2);
const load = (file: string) => (file.endsWith('.cjs') ? createRequire(file)(file) : import(file));
const [owner, guest] = [await load(first), await load(second)];
const provider = new MockProvider();
await provider.start();
const hub = await owner.connect({ address, env: {}, logger: false });
const scenarios = { ...SCENARIOS, ...MIXED_VERSIONS };
const outcomes = {};
for (const name of names)
  outcomes[name] = await scenarios[name].run({ hub, owner, guest, provider }).catch(messageOf);
await hub.close({ graceMs: 0 });
provider.stop();
console.log(JSON.stringify(outcomes));
