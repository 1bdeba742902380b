/** The name of the database in its folder. */
export const HISTORY_FILE = 'history.sqlite';

/** Stored as `PRAGMA user_version`. Raise it whenever the previous release could misread the tables or the terms. */
export const SCHEMA_VERSION = 1;

/** The key of a summary is the time at which its task ended, followed by this many bits for its serial number. */
export const SERIAL_BITS = 20;
export const MAX_SERIAL = 2 ** SERIAL_BITS - 1;
/** The key for two parameters: a time and a serial number. */
export const KEY = `((? << ${SERIAL_BITS}) | ?)`;
/** The summaries between two keys, which have the same time. */
export const AT_ONE_TIME = `FROM summaries WHERE key BETWEEN ${KEY} AND ${KEY}`;

/** The tables of a new database. The classes that use them explain them. */
export const SCHEMA = `
  CREATE TABLE state (
    record_pages INTEGER NOT NULL,
    position TEXT,
    unwritten_since_ms INTEGER
  ) STRICT;
  INSERT INTO state (record_pages) VALUES (0);

  CREATE TABLE records (
    sequence INTEGER PRIMARY KEY,
    mailbox TEXT NOT NULL,
    id TEXT NOT NULL,
    stored_ms INTEGER NOT NULL,
    record BLOB NOT NULL,
    UNIQUE (mailbox, id)
  ) STRICT;

  CREATE TABLE summaries (
    key INTEGER PRIMARY KEY,
    summary BLOB NOT NULL
  ) STRICT;

  CREATE TABLE segments (
    since_ms INTEGER PRIMARY KEY,
    newest_ms INTEGER NOT NULL,
    count INTEGER NOT NULL,
    bytes INTEGER NOT NULL
  ) STRICT;

  CREATE TABLE postings (
    segment INTEGER NOT NULL,
    term TEXT NOT NULL,
    ended_ms INTEGER NOT NULL,
    PRIMARY KEY (segment, term, ended_ms)
  ) STRICT, WITHOUT ROWID;

  CREATE TABLE gaps (
    since_ms INTEGER PRIMARY KEY,
    until_ms INTEGER NOT NULL
  ) STRICT;

  PRAGMA user_version = ${SCHEMA_VERSION};
`;

/*
 * The following parts are added when a file is opened. They change no other table, so they need no new version.
 */

/** Tells the namespaces of records apart: `acme␟` for `acme␟planner` and `type:acme␟ocr`, and empty for the default. */
export const RECORD_NAMESPACE = "replace(substr(mailbox, 1, instr(mailbox, char(31))), 'type:', '')";

/** Gives the size and the oldest record of each namespace without reading the records. */
export const RECORDS_BY_NAMESPACE = `
  CREATE INDEX IF NOT EXISTS records_by_namespace ON records (${RECORD_NAMESPACE}, sequence, length(record))`;

/** See `ShareTable`. */
export const SHARES = `
  CREATE TABLE IF NOT EXISTS shares (
    segment INTEGER NOT NULL,
    namespace TEXT NOT NULL,
    bytes INTEGER NOT NULL,
    PRIMARY KEY (segment, namespace)
  ) STRICT, WITHOUT ROWID`;

/** See `CoverageTable`. */
export const COVERAGE = `
  CREATE TABLE IF NOT EXISTS coverage (
    scope INTEGER NOT NULL,
    cause TEXT NOT NULL,
    since_ms INTEGER NOT NULL,
    until_ms INTEGER NOT NULL,
    PRIMARY KEY (scope, cause, since_ms)
  ) STRICT, WITHOUT ROWID`;

/** See `SummaryFiles`. The second table has one row. */
export const SUMMARY_FILES = [
  `CREATE TABLE IF NOT EXISTS summary_files (
    id INTEGER PRIMARY KEY,
    segment INTEGER NOT NULL,
    namespace TEXT NOT NULL,
    bytes INTEGER NOT NULL
  ) STRICT`,
  'CREATE INDEX IF NOT EXISTS summary_files_by_share ON summary_files (segment, namespace)',
  'CREATE TABLE IF NOT EXISTS summary_file_pages AS SELECT 0 AS pages',
];
