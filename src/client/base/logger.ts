import { inspect } from 'node:util';
import type { Logger as BrokerLogger } from '../../std/logger.ts';
import { silent } from '../../std/logger.ts';
import { visibleText } from '../../std/visible-text.ts';

/**
 * Receives the log messages of a connection and its workers. `pino()` and `console` both fit. Errors are in the field
 * `err`, where pino expects them.
 */
export type Logger = Omit<BrokerLogger, 'child'>;

/** Writes warnings and errors to standard error. */
export const warnings: Logger = { ...silent, warn: print, error: print };

function print(fields: object, message: string): void {
  // `inspect` escapes strings, but not the messages and stacks of errors. It indents their lines.
  const details = inspect(fields).split('\n').map(escapeControls).join('\n');
  // eslint-disable-next-line no-console -- people must see what fails in their program without any setup
  console.error('agenthub:', escapeControls(message), details);
}

/** Makes control and invisible characters visible, so that users' text can't control the terminal. Tabs stay. */
function escapeControls(text: string): string {
  const escaped = text.replaceAll(
    /(?!\t)\p{Cc}/gu,
    (control) => `\\x${Buffer.from(control, 'latin1').toString('hex').toUpperCase()}`,
  );
  return visibleText(escaped);
}
