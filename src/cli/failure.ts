import { CommanderError } from 'commander';
import { TaskFailedError } from '../client/tasks/failures.ts';
import { REMOVED_KEY } from '../config/load.ts';
import { ERRORS, HubError } from '../std/errors.ts';
import type { Screen } from '../std/terminal.ts';
import { colorsOf, continued, printableJson } from '../std/terminal.ts';
import { note } from './output/output.ts';

/** The command has run, but its outcome is negative, such as a denied action or lost tasks. Exit code 3. */
export class BadOutcome extends Error {}

/** The exit code of a {@link BadOutcome}. */
export const BAD_OUTCOME = 3;

/** Help text on exit codes. */
export const EXIT_CODES = `Exit codes:
  0  success                              5  conflict with the current state
  1  a bug in AgentHub                    6  not authorized: token missing, unknown or lacking permission
  2  invalid input                        7  unavailable (unreachable, full or busy): try again
  3  completed with a negative outcome:   8  timed out, or cancelled
     a task failed, a result is partial   9  damaged data
  4  not found`;

/** The exit code for an error. */
export function exitCodeOf(error: unknown): number {
  if (error instanceof CommanderError) return error.exitCode === 0 ? 0 : ERRORS.invalid.exit;
  if (error instanceof BadOutcome || error instanceof TaskFailedError) return BAD_OUTCOME;
  return error instanceof HubError ? ERRORS[error.code].exit : ERRORS.internal.exit;
}

/** Prints an error: a message and a hint, or one line of JSON. */
export function report(
  error: unknown,
  screen: Screen,
  { json, debug }: { json: boolean; debug: boolean },
): void {
  const message = messageOf(error);
  if (message === '') return;
  if (json) note(screen, printableJson(JSON.stringify({ error: { ...errorFields(error), message } })));
  else {
    const { red, dim } = colorsOf(screen);
    screen.write(`${red('error:')} ${continued(message)}\n`);
    const hint = hintOf(error);
    if (hint !== '') screen.write(`${dim('hint:')} ${continued(hint)}\n`);
  }
  if (debug && error instanceof Error) note(screen, stackOf(error));
}

/** The message of an error; empty if it has already been printed. */
function messageOf(error: unknown): string {
  if (error instanceof CommanderError) {
    return ALREADY_PRINTED.has(error.code)
      ? ''
      : error.message.replace(/^error: (command-argument )?/, '').replaceAll(/\s*\n\s*/g, ' ');
  }
  return error instanceof Error ? error.message : String(error);
}

/** Commander throws these after it has printed help or the version. They are not errors. */
const ALREADY_PRINTED = new Set(['commander.help', 'commander.helpDisplayed', 'commander.version']);

function errorFields(error: unknown): object {
  if (error instanceof CommanderError) return { code: 'invalid' };
  if (!(error instanceof HubError)) return { code: error instanceof BadOutcome ? 'bad_outcome' : 'internal' };
  const { code, field, limit, retryAfterMs } = error;
  return { code, field, limit, retryAfterMs };
}

function hintOf(error: unknown): string {
  if (error instanceof CommanderError) {
    const [flag = ''] = /--[\w-]+/.exec(error.message) ?? [];
    return REMOVED_KEY.test(flag) ? `${flag} had no effect, and is gone; remove it` : 'see --help';
  }
  if (error instanceof BadOutcome || error instanceof TaskFailedError) return '';
  if (!(error instanceof HubError)) return 'this is a bug in AgentHub; --debug prints the stack trace';
  const { code, field, limit, retryAfterMs } = error;
  // If NATS or S3 has refused the credentials, a broker token would not help.
  const isOtherServer = field === 's3' || field?.startsWith('nats.') === true;
  const hints = [
    code === 'unauthenticated' && !isOtherServer ? 'pass a token with --token or AGENTHUB_CLIENT_TOKEN' : '',
    code === 'permission' && !isOtherServer
      ? 'pass another token with --token, or ask an administrator for a policy rule'
      : '',
    limit?.includes('.') !== true ? '' : `the limit is ${limit} of the broker's configuration`,
    retryAfterMs === undefined ? '' : `try again in ${Math.ceil(retryAfterMs)} ms`,
  ];
  return hints.filter((hint) => hint !== '').join('; ');
}

function stackOf(error: Error): string {
  const { stack = error.message, cause } = error;
  return cause instanceof Error ? `${stack}\ncaused by ${stackOf(cause)}` : stack;
}
