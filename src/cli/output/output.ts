import widthOf from 'string-width';
import type { Colors, Screen } from '../../std/terminal.ts';
import { colorsOf, continued, printableJson, singleLine } from '../../std/terminal.ts';

/** One column of a table. */
export interface Column<T> {
  readonly head: string;
  readonly value: (item: T) => string | number;
  /** Whether to align it to the right, as for numbers. */
  readonly right?: boolean;
}

/** The named values of one item, for people. */
export type Fields = Readonly<Record<string, string | number | undefined>>;

/** A column of numbers. */
export function numberColumn<T>(head: string, value: (item: T) => string | number): Column<T> {
  return { head, value, right: true };
}

/**
 * Writes the results of a command to standard output, as human-readable text or as JSON. Any text may be a user's, so a
 * line break within one continues with a mark. Pass the lines of the command itself as separate arguments.
 */
export class Output {
  private readonly stream: Screen;
  readonly json: boolean;
  readonly colors: Colors;

  constructor(stream: Screen, json: boolean) {
    this.stream = stream;
    this.json = json;
    this.colors = colorsOf(stream);
  }

  /** Writes a table, or one JSON array. An empty table is replaced by `emptyText`. */
  list<T extends object>(items: readonly T[], columns: readonly Column<T>[], emptyText: string): void {
    if (this.json) this.document(items);
    else if (items.length === 0) this.line(emptyText);
    else this.formatted(this.table(items, columns));
  }

  /** Writes one line per field, or one JSON object. Empty fields are omitted. */
  item(value: object, fields: Fields): void {
    if (this.json) return this.document(value);
    const rows = Object.entries(fields).filter(([, field]) => field !== undefined && field !== '');
    const width = Math.max(...rows.map(([name]) => name.length));
    const mark = `${' '.repeat(Math.max(width, 0))}| `;
    for (const [name, field] of rows)
      this.formatted(
        `${this.colors.dim(singleLine(name).padEnd(width))}  ${continued(String(field).replace(/\n$/, ''), mark)}`,
      );
  }

  /** Formats a table without borders, so that it is easy to cut, search and paste. */
  table<T>(items: readonly T[], columns: readonly Column<T>[]): string {
    const rows = items.map((item) => columns.map(({ value }) => singleLine(String(value(item)))));
    const heads = columns.map(({ head }) => head);
    const widths = heads.map((head, at) =>
      rows.reduce((max, row) => Math.max(max, widthOf(row[at]!)), widthOf(head)),
    );
    const line = (cells: readonly string[]): string => {
      const padded = cells.map((cell, at) => {
        const space = ' '.repeat(widths[at]! - widthOf(cell));
        return columns[at]!.right === true ? space + cell : cell + space;
      });
      return padded.join('  ').trimEnd();
    };
    return [this.colors.dim(line(heads)), ...rows.map(line)].join('\n');
  }

  /** Writes one event of a stream: lines of text, or a line of JSON. */
  event(value: object, ...lines: readonly string[]): void {
    if (this.json) this.formatted(printableJson(JSON.stringify(value)));
    else this.line(...lines);
  }

  /** Writes a JSON document. */
  document(value: object): void {
    this.formatted(printableJson(JSON.stringify(value, undefined, 2)));
  }

  /** Writes lines of text. */
  line(...lines: readonly string[]): void {
    note(this.stream, ...lines);
  }

  /** Writes text unchanged, with its colours and lines, such as a {@link table}. A user's text in it must be safe already. */
  formatted(text: string): void {
    this.stream.write(`${text}\n`);
  }

  /** Writes raw bytes. */
  raw(bytes: Uint8Array): void {
    this.stream.write(bytes);
  }
}

/** Writes status lines, like {@link Output.line}. */
export function note(screen: Screen, ...lines: readonly string[]): void {
  screen.write(lines.map((line) => `${continued(line)}\n`).join(''));
}

/** Writes a warning, like {@link Output.line}. */
export function warn(screen: Screen, text: string): void {
  screen.write(`${colorsOf(screen).yellow('warning:')} ${continued(text)}\n`);
}
