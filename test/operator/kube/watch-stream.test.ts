import { describe, expect, test } from '@jest/globals';
import type { KubeObject } from '../../../operator/api/object.ts';
import { isExpired } from '../../../operator/kube/errors.ts';
import { WatchStream } from '../../../operator/kube/watch-stream.ts';
import { until } from '../../support/inbox.ts';
import { configMap } from '../../support/scripted-kube.ts';

interface Heard {
  readonly stream: WatchStream<KubeObject>;
  readonly said: string[];
  readonly ended: Promise<Error | undefined>;
}

function listen(body: ReadableStream<Uint8Array>, mistake?: Error): Heard {
  const said: string[] = [];
  let end: (error?: Error) => void = () => {};
  const ended = new Promise<Error | undefined>((resolve) => (end = resolve));
  const say =
    (what: string) =>
    ({ metadata }: KubeObject): void => {
      if (mistake !== undefined) throw mistake;
      said.push(`${what} ${metadata.name}`);
    };
  const stream = new WatchStream<KubeObject>(
    () => Promise.resolve(body),
    {
      opened: () => said.push('opened'),
      added: say('added'),
      modified: say('modified'),
      deleted: say('deleted'),
      bookmark: (version) => said.push(`bookmark ${version}`),
      ended: (error) => end(error),
    },
    { verb: 'watch', resource: 'configmaps', key: '' },
  );
  return { stream, said, ended };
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
      const { said, ended } = listen(response(...chunks));
      expect(await ended).toBeUndefined();
      expect(said).toEqual(['opened', 'added ä', 'modified b', 'bookmark 9', 'deleted ä']);
    }
  });

  test('reports an expired resource version', async () => {
    const status = { kind: 'Status', code: 410, reason: 'Expired', message: 'too old' };
    const { said, ended } = listen(response(line('ERROR', status), line('ADDED', configMap('a', '1'))));
    expect(isExpired(await ended)).toBe(true);
    expect(said).toEqual(['opened']);
  });

  test('ends with an error on a malformed event, or when the handler throws', async () => {
    for (const [text, mistake] of [
      ['<html>\n', undefined],
      ['{"type":"ADDED"}\n', undefined],
      [line('ADDED', configMap('a', '1')), new Error('mistake')],
    ] as const) {
      const { ended } = listen(response(text, line('ADDED', configMap('b', '2'))), mistake);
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
    const { stream, said, ended } = listen(body);
    void ended.then(() => said.push('ended'));
    if (expected.length > 0) await until(() => said.length === expected.length);
    stream.close();
    await until(() => cancelled);
    expect(said).toEqual(expected);
  });
});
