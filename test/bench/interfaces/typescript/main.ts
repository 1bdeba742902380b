/** The load program for TypeScript and for the protocols over HTTP. Its argument is `LoadOptions` as JSON. */
import { readFileSync } from 'node:fs';
import type { Load, LoadOptions } from '../load.ts';
import { OVER_HTTP } from './over-http.ts';
import { askWithSdk, work } from './sdk.ts';

const options = JSON.parse(process.argv[2]!) as LoadOptions;
await (options.role === 'worker' ? work(options) : request());
console.log('ready');
setInterval(() => {}, 60_000);

async function request(): Promise<void> {
  const ask = OVER_HTTP[options.interface]?.(options.httpUrl) ?? (await askWithSdk(options));
  const prose = readFileSync(options.textFile, 'utf8');
  let sent = 0;
  const repeat = async ({ operation, bytes }: Load, ms: number): Promise<number[]> => {
    const times: number[] = [];
    for (const end = performance.now() + ms; performance.now() < end;) {
      const text = `${++sent}`.padStart(8, '0') + prose.slice(8, bytes);
      const started = performance.now();
      const answer = await ask[operation === 'stream' ? 'stream' : 'request'](
        options.mailboxes[operation],
        text,
      );
      times.push(performance.now() - started);
      if (answer !== text)
        throw new Error(`wrong answer to a ${operation} of ${bytes} bytes: ${answer.slice(0, 200)}`);
    }
    return times;
  };
  for (const load of options.loads) {
    await repeat(load, options.warmUpMs);
    console.log('measuring');
    console.log(JSON.stringify(await repeat(load, options.measureMs)));
  }
}
