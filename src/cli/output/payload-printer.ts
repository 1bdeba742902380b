import { isUtf8 } from 'node:buffer';
import { addAbortSignal } from 'node:stream';
import type { Body } from '../../client/tasks/messages.ts';
import { unlessAborted } from '../../std/timeout.ts';
import { HubError } from '../../std/errors.ts';
import { withoutOpenEscape } from '../../std/json-escapes.ts';
import { CONTINUATION, continued, printableJson, withoutControls } from '../../std/terminal.ts';
import { withoutOpenSequence } from '../work/output-splitter.ts';
import type { Terminal } from '../terminal.ts';
import { withCharacters } from './views.ts';

/** Streams payloads of any size to standard output, with backpressure. Its methods reject if a payload is incomplete. */
export class PayloadPrinter {
  private readonly stdout: Terminal['stdout'];
  private readonly signal: AbortSignal;

  constructor(stdout: Terminal['stdout'], signal: AbortSignal = new AbortController().signal) {
    this.stdout = stdout;
    this.signal = signal;
  }

  /** Prints the exact bytes or, in a terminal, {@link text}. */
  raw(body: Body): Promise<void> {
    return this.stdout.isTTY ? this.text(body) : this.print(body, (chunks) => chunks);
  }

  /** Prints lines of text without control characters, or the size if the payload starts with binary data. */
  text(body: Body): Promise<void> {
    return this.print(body, (chunks) => textOf(chunks, body));
  }

  /** Prints {@link text} as the continuation of the line before it. */
  continuation(body: Body): Promise<void> {
    return this.print(body, (chunks) => marked(textOf(chunks, body)));
  }

  /** Prints one line of JSON: `view`, which must not be empty, with the payload as `payloadBase64`. */
  json(body: Body, view: object): Promise<void> {
    return this.print(body, (chunks) => jsonOf(chunks, view));
  }

  private async print(
    body: Body,
    format: (chunks: AsyncIterable<Buffer>) => AsyncIterable<Buffer | string>,
  ): Promise<void> {
    const { stdout, signal } = this;
    const stream = body.open().on('error', () => {});
    try {
      for await (const part of format(addAbortSignal(signal, stream)))
        await unlessAborted(new Promise((resolve) => void stdout.write(part, resolve)), signal);
    } catch (cause) {
      if (!signal.aborted) throw cause;
      throw new HubError('cancelled', 'the download was interrupted, so the output is incomplete', { cause });
    }
  }
}

async function* textOf(chunks: AsyncIterable<Buffer>, body: Body): AsyncGenerator<string> {
  const decoder = new TextDecoder();
  let openEscape = '';
  let last: string | undefined;
  for await (const chunk of chunks) {
    if (last === undefined && !isUtf8(withoutOpenSequence(chunk))) {
      yield `(${body.size} bytes of binary data)\n`;
      return;
    }
    const text = openEscape + decoder.decode(chunk, { stream: true });
    const complete = withoutOpenEscape(text);
    openEscape = text.slice(complete.length);
    last = withoutControls(withCharacters(complete, body));
    yield last;
  }
  const end = openEscape + decoder.decode();
  if (end !== '' || last?.endsWith('\n') !== true) yield `${end}\n`;
}

async function* marked(texts: AsyncIterable<string>): AsyncGenerator<string> {
  let startsLine = true;
  for await (const text of texts) {
    if (text === '') continue;
    const endsLine = text.endsWith('\n');
    yield `${startsLine ? CONTINUATION : ''}${continued(endsLine ? text.slice(0, -1) : text)}${endsLine ? '\n' : ''}`;
    startsLine = endsLine;
  }
}

async function* jsonOf(chunks: AsyncIterable<Buffer>, view: object): AsyncGenerator<string> {
  yield `${printableJson(JSON.stringify(view)).slice(0, -1)},"payloadBase64":"`;
  let rest = Buffer.alloc(0);
  for await (const chunk of chunks) {
    const bytes = Buffer.concat([rest, chunk]);
    // Base64 encodes groups of three bytes.
    const end = bytes.length - (bytes.length % 3);
    yield bytes.toString('base64', 0, end);
    rest = bytes.subarray(end);
  }
  yield `${rest.toString('base64')}"}\n`;
}
