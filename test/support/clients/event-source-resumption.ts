import { expect } from '@jest/globals';
import type { Page } from 'playwright-core';
import { connect } from '../../../src/client/index.ts';
import { silent } from '../../../src/std/logger.ts';
import type { TestBroker } from '../brokers/broker.ts';
import { openEventSource } from '../browser/browser.ts';
import { publishWithToken, scriptedWorker } from './http-task.ts';
import { until } from '../inbox.ts';

/** Chunks that would break a careless encoding of server-sent events. */
const CHUNKS = [' leading space', '\n\nevent: end\ndata: {}\n\n', '\r\nid: 99\r', 'zwei – 二 🙂 \u2028\0'];

/**
 * Streams a task to an `EventSource` in the page, with an interruption after each round of chunks. Expects every event
 * exactly once, and that the browser stops reconnecting after the end.
 *
 * @param base the URL at which the page reaches the broker
 */
export async function expectResumption(
  broker: TestBroker,
  page: Page,
  base: string,
  interruptions: readonly (() => void | Promise<void>)[],
): Promise<void> {
  const { grpcPort, httpPort } = broker.embedded;
  await using hub = await connect({ address: `127.0.0.1:${grpcPort}`, logger: silent });
  const script = await scriptedWorker(hub, 'writer');
  const { path, token } = await publishWithToken(`http://127.0.0.1:${httpPort}`, 'writer');
  const received = await openEventSource(page, `${base}${path}/events?token=${token}`);
  const sent: string[] = [];
  const sendRound = async (): Promise<void> => {
    for (const chunk of CHUNKS) {
      sent.push(`${chunk}${sent.length}`);
      script.push(sent.at(-1)!);
    }
    await until(async () => {
      const { text, isClosed } = await received();
      return isClosed || text.length >= sent.join('').length;
    });
  };
  await sendRound();
  for (const interrupt of interruptions) {
    await interrupt();
    await sendRound();
  }
  script.push(null);
  await until(async () => (await received()).isClosed);
  const ids = Array.from({ length: sent.length + 2 }, (_, index) => index + 1);
  expect(await received()).toEqual({ text: sent.join(''), ids, hasEnded: true, isClosed: true });
}
