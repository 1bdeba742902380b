#!/usr/bin/env node
// First, because the other imports fail on an old Node without saying why.
import './check-node-version.ts';
import { logVerbosity, setLogVerbosity } from '@grpc/grpc-js';
import { packageVersion } from '../std/files.ts';
import { systemClock } from '../std/system.ts';
import { Cli } from './cli.ts';
import { run } from './run.ts';
import { terminalOf } from './terminal.ts';

/** Error code of writes to a closed terminal. SIGHUP reports that, too, and lets commands end gracefully. */
const HUNG_UP = 'EIO';

// What grpc-js would log is also thrown as an error.
setLogVerbosity(logVerbosity.NONE);

// The reader of our output may stop early, as in `agenthub task list | head`.
process.stdout.on('error', ({ code }: NodeJS.ErrnoException) => {
  if (code !== HUNG_UP) process.exit(code === 'EPIPE' ? 0 : 1);
});
process.stderr.on('error', (error: NodeJS.ErrnoException) => {
  if (error.code !== HUNG_UP) throw error;
});

const code = await run(process.argv.slice(2), new Cli(terminalOf(process), systemClock, packageVersion()));
// Flush both streams first: writes to a pipe may be pending.
process.stdout.write('', () => process.stderr.write('', () => process.exit(code)));
