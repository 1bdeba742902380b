import { createHash } from 'node:crypto';
import { create, toBinary } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { failureOf } from '../../../../src/client/tasks/handler-error.ts';
import type { Link } from '../../../../src/client/connection/link.ts';
import { Transfers } from '../../../../src/client/transfers/transfers.ts';
import { Upload, upload } from '../../../../src/client/values/upload.ts';
import { limitReached } from '../../../../src/std/errors.ts';
import { systemClock, systemRandom } from '../../../../src/std/system.ts';
import { DownloadPayloadResponseSchema as Response } from '../../../../src/wire/gen/agenthub/v1/payload_pb.ts';
import { WelcomeSchema } from '../../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { PayloadRefSchema } from '../../../../src/wire/gen/agenthub/v1/task_pb.ts';

const TARGET = { mailbox: 'ocr', isResult: false };
const FULL = limitReached('data.maxBytes', 'the log is full', 1);
const ref = create(PayloadRefSchema, {
  id: 'x',
  size: 4n,
  sha256: createHash('sha256').update('abcd').digest(),
});

/** Transfers over a link that answers each upload with the reference of `abcd`, and a download with `chunks`. */
function faultyTransfers({ chunks = [] as string[], payloadBytes = 100n, refusals = 0 }): Transfers {
  const responses = chunks.map((chunk) =>
    toBinary(Response, create(Response, { chunk: Buffer.from(chunk) })),
  );
  const payloads = {
    upload: () => ({
      failed: refusals-- > 0 ? AbortSignal.abort(FULL) : new AbortController().signal,
      write() {},
      end: () => ({ ref }),
      cancel() {},
    }),
    download: () => ({ next: () => Promise.resolve(responses.shift()), finish() {}, cancel() {} }),
  };
  const transfers = new Transfers({
    clock: systemClock,
    random: systemRandom,
    retryMs: 0,
    currentLink: () => Promise.resolve({ payloads } as unknown as Link),
    renewCredentials() {},
  });
  transfers.onConnected(create(WelcomeSchema, { limits: { payloadBytes } }));
  return transfers;
}

test.each([
  ['altered', ['ab', 'cX']],
  ['too short', ['ab']],
  ['too long', ['ab', 'cde']],
])('a download that is %s fails as corrupt, without its last chunk', async (_what, chunks) => {
  let received = '';
  const download = faultyTransfers({ chunks }).download(ref);
  await expect(download.forEach((chunk) => void (received += chunk))).rejects.toMatchObject({
    code: 'corrupt',
  });
  expect(received).not.toContain('c');
});

test('an upload fails unless the broker reports its checksum', async () => {
  const transfers = faultyTransfers({});
  expect(await transfers.upload(upload(Buffer.from('abcd')), TARGET)).toBe(ref);
  await expect(transfers.upload(upload(Buffer.from('abcX')), TARGET)).rejects.toThrow('damaged in transit');
});

test('an upload to a broker without uploads fails', async () => {
  const transfers = faultyTransfers({ payloadBytes: 0n });
  await expect(transfers.upload(upload(Buffer.from('abcd')), TARGET)).rejects.toThrow(
    'accepts no large payloads',
  );
});

test.each([{ isResult: true }, { parentMailbox: 'plan' }])(
  'an upload with %j uses no attempt while the broker is full',
  async (purpose) => {
    const target = { ...TARGET, ...purpose };
    expect(await faultyTransfers({ refusals: 3 }).upload(upload(Buffer.from('abcd')), target)).toBe(ref);
    const once = new Upload({ canRestart: false, read: () => [Buffer.from('abcd')] }, '');
    expect(await faultyTransfers({ refusals: 1 }).upload(once, target).catch(failureOf)).toMatchObject({
      kind: 'later',
    });
  },
);

test('any other upload gives up while the broker is full', async () => {
  await expect(faultyTransfers({ refusals: 3 }).upload(upload(Buffer.from('abcd')), TARGET)).rejects.toBe(
    FULL,
  );
});
