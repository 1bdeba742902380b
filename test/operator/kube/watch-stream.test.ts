import { describe, expect, test } from '@jest/globals';
import type { KubeObject } from '../../../operator/api/object.ts';
import { isExpired } from '../../../operator/kube/errors.ts';
import { WatchStream } from '../../../operator/kube/watch-stream.ts';
import { until } from '../../support/inbox.ts';
import { configMap } from '../../support/operator/scripted-kube.ts';

interface RecordedWatch {
  readonly stream: WatchStream<KubeObject>;
  readonly calls: string[];
  readonly ended: Promise<Error | undefined>;
}

function listen(body: ReadableStream<Uint8Array>, handlerError?: Error): RecordedWatch {
  const calls: string[] = [];
  let end: (error?: Error) => void = () => {};
  const ended = new Promise<Error | undefined>((resolve) => (end = resolve));
  const record =
    (what: string) =>
    ({ metadata }: KubeObject): void => {
      if (handlerError !== undefined) throw handlerError;
      calls.push(`${what} ${metadata.name}`);
    };
  const stream = new WatchStream<KubeObject>(
    () => Promise.resolve(body),
    {
      opened: () => calls.push('opened'),
      added: record('added'),
      modified: record('modified'),
      deleted: record('deleted'),
      bookmark: (version) => calls.push(`bookmark ${version}`),
      ended: (error) => end(error),
    },
    { verb: 'watch', resource: 'configmaps', key: '' },
  );
  return { stream, calls, ended };
}

function response(...chunks: (string | Buffer)[]): ReadableStream<Uint8Array> {
  return ReadableStream.from(chunks.map((chunk) => Buffer.from(chunk)));
}

const line = (type: string, object: object): string => `${JSON.stringify({ type, object })}\n`;

describe('a watch', () => {
  test('delivers events line by line, however the bytes are chunked', async () => {
    const text = Buffer.from(
      line('ADDED', configMap('ä', '1')) +
        line('MODIFIED', configMap('b', '2')) +
        line('LATER', {}) +
        line('BOOKMARK', { metadata: { resourceVersion: '9' } }) +
        line('DELETED', configMap('ä', '10')),
    );
    for (const size of [1, 7, 64, text.length]) {
      const chunks = [];
      for (let from = 0; from < text.length; from += size) chunks.push(text.subarray(from, from + size));
      const { calls, ended } = listen(response(...chunks));
      expect(await ended).toBeUndefined();
      expect(calls).toEqual(['opened', 'added ä', 'modified b', 'bookmark 9', 'deleted ä']);
    }
  });

  test('reports an expired resource version', async () => {
    const status = { kind: 'Status', code: 410, reason: 'Expired', message: 'too old' };
    const { calls, ended } = listen(response(line('ERROR', status), line('ADDED', configMap('a', '1'))));
    expect(isExpired(await ended)).toBe(true);
    expect(calls).toEqual(['opened']);
  });

  test('ends with an error on a malformed event, or when the handler throws', async () => {
    for (const [text, handlerError] of [
      ['<html>\n', undefined],
      ['{"type":"ADDED"}\n', undefined],
      [line('ADDED', configMap('a', '1')), new Error('mistake')],
    ] as const) {
      const { ended } = listen(response(text, line('ADDED', configMap('b', '2'))), handlerError);
      expect((await ended)?.message).toMatch(/can't process a watch event of configmaps/);
    }
  });

  test.each([
    ['before', []],
    ['after', ['opened', 'added a']],
  ])('cancels the response and calls no handler when closed %s it has opened', async (_, expected) => {
    let cancelled = false;
    const body = new ReadableStream<Uint8Array>({
      start: (controller) => controller.enqueue(Buffer.from(line('ADDED', configMap('a', '1')))),
      cancel: () => void (cancelled = true),
    });
    const { stream, calls, ended } = listen(body);
    void ended.then(() => calls.push('ended'));
    if (expected.length > 0) await until(() => calls.length === expected.length);
    stream.close();
    await until(() => cancelled);
    expect(calls).toEqual(expected);
  });
});
