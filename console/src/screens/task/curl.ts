import { COPIED_OPTIONS } from '../../api/copied-options.ts';
import type { Task } from '../../api/types.ts';
import { routeUrl } from '../../api/url.ts';

/** A terminal would act on these characters, or hide them, when the user pastes a command. */
const UNSAFE = /[^\P{C}\n]/u;

/** These belong to the trace of the original task. */
const TRACE_HEADERS = ['traceparent', 'tracestate'];

/** Where a command sends its request. */
export interface Target {
  readonly baseUrl: string;
  /** The command then reads the token from `$AGENTHUB_TOKEN`. It never contains the token itself. */
  readonly needsToken: boolean;
}

/** A command for a POSIX shell that publishes a task with the same payload, and the options that a rerun keeps. */
export function curlCommand(
  task: Partial<Task> & Pick<Task, 'mailbox'>,
  { baseUrl, needsToken }: Target,
): string {
  const { mailbox, payload = {}, headers = {}, type } = task;
  const header = Object.entries(headers)
    .filter(([name]) => !TRACE_HEADERS.includes(name))
    .map(([name, value]) => `${name}=${value}`);
  const options = Object.fromEntries(COPIED_OPTIONS.map((name) => [name, task[name]]));
  const query = { type, ...options, header };
  const url = new URL(routeUrl('/v1/mailboxes/{mailbox}/tasks', { mailbox }, query), baseUrl).href;
  const text = payload.json === undefined ? payload.text : JSON.stringify(payload.json);
  const base64 = text !== undefined && UNSAFE.test(text) ? toBase64(text) : payload.data;
  // An empty header stops curl from sending its default type.
  const contentType = (payload.contentType ?? '').replace(/\p{C}/gu, '');
  return [
    `${base64 === undefined ? '' : `echo ${quoted(base64)} | base64 -d | `}curl ${quoted(url)}`,
    ...(needsToken ? ['-H "Authorization: Bearer $AGENTHUB_TOKEN"'] : []),
    `-H ${quoted(`Content-Type: ${contentType}`.trim())}`,
    base64 === undefined ? `--data-raw ${quoted(text ?? '')}` : '--data-binary @-',
  ].join(' \\\n  ');
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}

function toBase64(text: string): string {
  return btoa(Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join(''));
}
