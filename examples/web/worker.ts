/** Runs the handler with a pool of database connections: node worker.ts */
import postgres from 'postgres';
import { connect } from '../../src/client/index.ts';
import { writeReports } from './handler.ts';

const sql = postgres();
await sql`select 1`;
const hub = await connect();

async function stop(): Promise<void> {
  await hub.close({ graceMs: 60_000 });
  await sql.end();
}
process.once('SIGTERM', () => void stop()).once('SIGINT', () => void stop());
const worker = await writeReports(hub, sql);
// If the broker refuses the worker, this ends the process, which the pool would keep alive.
await worker.closed;
