import type { CSSProperties, ReactNode } from 'react';
import { UserText } from './user-text.tsx';
import { visibleText } from './visible-text.ts';
import './table.css';

/** A column of a {@link Table}. */
export interface Column<Row> {
  readonly label: string;
  readonly cell: (row: Row) => ReactNode;
  /** `main` takes the remaining width. The labels of `select` and `actions` are only for screen readers. */
  readonly kind?: 'main' | 'number' | 'select' | 'actions';
  /** Replaces the label in the head of the table. */
  readonly head?: ReactNode;
}

interface TableProps<Row> {
  readonly label: string;
  /** A column that is `false` is left out. */
  readonly columns: readonly (Column<Row> | false)[];
  readonly rows: readonly Row[];
  readonly keyOf: (row: Row) => string;
  /** The table fits a narrow screen as it is. */
  readonly isNarrow?: boolean;
}

/** A table whose rows become blocks of labelled values on a narrow screen. */
export function Table<Row>({ label, columns, rows, keyOf, isNarrow }: TableProps<Row>): ReactNode {
  const shown = columns.filter((column) => column !== false);
  const tracks = shown.map(({ kind }) => (kind === 'main' ? '1fr' : 'auto')).join(' ');
  return (
    <div className={isNarrow ? 'table' : 'table wide'}>
      <table aria-label={label} style={{ '--tracks': tracks } as CSSProperties}>
        <thead>
          <tr>
            {shown.map(({ label, kind, head }) => (
              <th key={label} scope="col" className={kind}>
                {head ?? <span className={kind === 'actions' ? 'visually-hidden' : undefined}>{label}</span>}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {shown.map(({ label, kind, cell }) => (
                <td key={label} className={kind} data-label={label}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** A link in a cell. Its name is shortened to the width of the column, and is whole in the tooltip. */
export function Name({ name, link }: { readonly name: string; readonly link: string }): ReactNode {
  return (
    <a className="one-line" href={link} title={visibleText(name)}>
      <UserText text={name} />
    </a>
  );
}
