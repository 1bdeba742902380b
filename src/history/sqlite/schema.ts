/** Stored as `PRAGMA user_version`. Raise it whenever an earlier release could misread the tables or the terms. */
export const SCHEMA_VERSION = 1;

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
