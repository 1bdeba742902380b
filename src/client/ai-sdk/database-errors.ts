/** Recognizes the transient errors of database drivers, without importing them. Pure. */
import { diagnose } from '../steps/service-errors.ts';

/** A connection exception, a deadlock or a conflict, insufficient resources, and a shutdown or a timeout. */
const SQLSTATE = /^(08|40|53|57)\w{3}$/;
/** Of Postgres.js, mysql2, mssql, SQLite and Prisma. */
const CODE =
  /^(CONNECTION_(CLOSED|DESTROYED)|CONNECT_TIMEOUT|PROTOCOL_CONNECTION_LOST|ESOCKET|SQLITE_BUSY|P10(01|02|08|17)|P20(24|34|37))$/;
/** Of MongoDB, node-redis and ioredis. */
const CLASS =
  /^(MongoNetwork|Mongo(ose)?ServerSelection|PoolCleared(OnNetwork)?|SocketClosedUnexpectedly|ClientOffline|MaxRetriesPerRequest)Error$/;
/** node-postgres, mysql2 and ioredis give these errors neither a class nor a code. */
const MESSAGES = new Set<unknown>([
  'Connection terminated unexpectedly',
  'Connection terminated due to connection timeout',
  'Client has encountered a connection error and is not queryable',
  'timeout exceeded when trying to connect',
  'timeout expired',
  'Query read timeout',
  "Can't add new command when connection is in closed state",
  'Connection is closed.',
]);

/** Adds to {@link diagnose}, which covers the errors of sockets. Does not read the error's `cause`. */
export function isTransientDatabaseError(error: unknown): boolean {
  // Sequelize has the driver's error in this field.
  const { original } = Object(error) as { original?: unknown };
  return [error, original].some(isOfDriver) || diagnose(original, 0, false).kind === 'outage';
}

function isOfDriver(error: unknown): boolean {
  const fields = Object(error) as Record<string, unknown>;
  const { name, message, code, errorCode, severity, sqlState } = fields;
  return (
    // Without PostgreSQL's `severity`, a code of five digits may be the program's own.
    matches(SQLSTATE, sqlState, severity && code) ||
    matches(CODE, code, errorCode) ||
    matches(CLASS, name, error instanceof Error && error.constructor.name) ||
    MESSAGES.has(message)
  );
}

function matches(pattern: RegExp, ...values: unknown[]): boolean {
  return values.some((value) => typeof value === 'string' && pattern.test(value));
}
