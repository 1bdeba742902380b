import type { Readable } from 'node:stream';
import { PassThrough, pipeline } from 'node:stream';
import { HubError, messageOf, toHubError } from '../../std/errors.ts';
import type { Line } from './line-decoder.ts';
import { LineDecoder } from './line-decoder.ts';

/** Maximum number of unacknowledged tasks. */
const BATCH = 1000;
/** Bytes that are read ahead while a batch is being published. */
const READ_AHEAD_BYTES = 4 * 1024 * 1024;

/** JSON, NDJSON and JSON Lines. */
const JSON_TYPE = /^[^;]*[/+-](?:nd)?json(?:l|lines)?\s*(?:;|$)/i;

/** The line that stops the publishing. */
interface Failure {
  readonly number: number;
  readonly error: HubError;
}

/** The outcome of publishing a line. `unconfirmed`: the broker may have stored the task. */
interface Sent {
  readonly number: number;
  readonly outcome: 'accepted' | 'refused' | 'unconfirmed';
}

/**
 * Publishes each line of `input` as it arrives, except for blank lines. Resolves with the number of accepted tasks.
 *
 * @param onProgress called with the number of tasks accepted so far
 * @param contentType if it is a type of JSON, each line must be a JSON value
 * @throws HubError for the first line that can't be decoded or is refused; it says which lines were published.
 */
export async function publishLines(
  input: Readable,
  publish: (payload: string) => Promise<unknown>,
  onProgress: (accepted: number) => void,
  contentType = '',
): Promise<number> {
  const isJson = JSON_TYPE.test(contentType);
  let accepted = 0;
  for await (const batch of batchesOf(input)) {
    const { sent, failure } = await publishBatch(batch, publish, isJson);
    const hasEarlierBatch = accepted > 0;
    accepted += sent.filter(({ outcome }) => outcome === 'accepted').length;
    onProgress(accepted);
    if (failure !== undefined)
      throw reworded(
        failure.error,
        `after ${accepted} accepted tasks: ${failure.error.message}\n${summaryOf(sent, hasEarlierBatch)}`,
      );
  }
  return accepted;
}

/** The lines that are not blank. A batch has those that arrived while the previous batch was being published. */
async function* batchesOf(input: Readable): AsyncGenerator<readonly Line[], undefined> {
  const decoder = new LineDecoder();
  // An error of the input also ends the loop below.
  const buffered = pipeline(input, new PassThrough({ highWaterMark: READ_AHEAD_BYTES }), () => {});
  const waiting: Line[] = [];
  for await (const chunk of buffered) {
    for (const line of decoder.write(chunk as Buffer)) if (!isBlank(line)) waiting.push(line);
    const minimum = buffered.readableLength > 0 ? BATCH : 1;
    while (waiting.length >= minimum) yield waiting.splice(0, BATCH);
  }
  yield [...waiting, ...decoder.end().filter((line) => !isBlank(line))];
}

function isBlank(line: Line): boolean {
  return line.problem === undefined && line.text.trim() === '';
}

/** Publishes the lines before the first one that can't be decoded, all at once. */
async function publishBatch(
  batch: readonly Line[],
  publish: (payload: string) => Promise<unknown>,
  isJson: boolean,
): Promise<{ readonly sent: readonly Sent[]; readonly failure: Failure | undefined }> {
  const pending: Promise<Failure | { readonly number: number; readonly error?: undefined }>[] = [];
  for (const line of batch) {
    const { number } = line;
    if (line.problem !== undefined || (isJson && !isJsonValue(line.text))) {
      const message =
        line.problem === undefined
          ? `line ${number} is not a complete JSON value; put each value on one line, as jq -c does`
          : `line ${number} ${line.problem}; save the input as UTF-8, with one task per line`;
      pending.push(
        Promise.resolve({ number, error: new HubError('invalid', message, { field: '--lines' }) }),
      );
      break;
    }
    pending.push(
      publish(line.text).then(
        () => ({ number }),
        (error: unknown) => ({
          number,
          error: reworded(toHubError(error), `line ${number}: ${messageOf(error)}`),
        }),
      ),
    );
  }
  const settled = await Promise.all(pending);
  return {
    sent: settled.map(({ number, error }) => ({ number, outcome: outcomeOf(error) })),
    failure: settled.find((one) => one.error !== undefined),
  };
}

function isJsonValue(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function outcomeOf(error: HubError | undefined): Sent['outcome'] {
  if (error === undefined) return 'accepted';
  const isUndecided = ['deadline', 'unavailable', 'cancelled', 'internal'].includes(error.code);
  return isUndecided ? 'unconfirmed' : 'refused';
}

/**
 * Says which lines were published, given the outcomes of the last batch. Lines after a refused one may have been
 * accepted, because they were sent together.
 */
function summaryOf(sent: readonly Sent[], hasEarlierBatch: boolean): string {
  const earlier: Sent[] = hasEarlierBatch ? [{ number: 1, outcome: 'accepted' }] : [];
  const all: Sent[] = [...earlier, ...sent, { number: sent.at(-1)!.number + 1, outcome: 'refused' }];
  const starts = all.filter(({ outcome }, index) => outcome !== all[index - 1]?.outcome);
  const ranges: Record<Sent['outcome'], string[]> = { accepted: [], refused: [], unconfirmed: [] };
  for (const [index, { number, outcome }] of starts.entries())
    ranges[outcome].push(rangeText(index === 0 ? 1 : number, starts[index + 1]?.number));
  return [
    `lines published: ${ranges.accepted.join(', ') || 'none'}`,
    ...(ranges.unconfirmed.length > 0
      ? [`lines that may be published: ${ranges.unconfirmed.join(', ')}`]
      : []),
    `lines not published: ${ranges.refused.join(', ')}`,
  ].join('\n');
}

/** The lines from `first` to the one before `next`. */
function rangeText(first: number, next: number | undefined): string {
  if (next === undefined) return `${first} to the end`;
  return next === first + 1 ? `${first}` : `${first} to ${next - 1}`;
}

function reworded(error: HubError, message: string): HubError {
  const { code, field, limit, retryAfterMs } = error;
  return new HubError(code, message, { field, limit, retryAfterMs, cause: error });
}
