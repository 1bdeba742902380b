/** The resolver is a table, and the connector reaches the test's own receiver whatever address it is given. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { AllowList } from '../../../../src/api/webhooks/allow-list.ts';
import type { Network } from '../../../../src/api/webhooks/network.ts';
import { Sender } from '../../../../src/api/webhooks/sender.ts';
import { systemClock } from '../../../../src/std/system.ts';
import { CERTIFICATE, KEY } from '../../../support/access/certificate.ts';
import { verified, WebhookReceiver, webhookSecret } from '../../../support/clients/webhook-receiver.ts';

const plain = new WebhookReceiver();
const secure = new WebhookReceiver({ key: KEY, cert: CERTIFICATE });
const SECRETS = [webhookSecret(), webhookSecret()];
const [ALLOWED, DOWN, PRIVATE] = ['192.0.2.1', '192.0.2.2', '10.0.0.1'];

beforeAll(() => Promise.all([plain.start(), secure.start()]));
afterAll(() => [plain, secure].forEach((receiver) => receiver.close()));

function setUp(answers: (string[] | Promise<string[]>)[], timeoutMs = 60_000) {
  const calls: string[] = [];
  const network: Network = {
    async resolve(name) {
      calls.push(`resolve ${name}`);
      return answers.shift()!;
    },
    async connect(address, port) {
      calls.push(`connect ${address}:${port}`);
      if (address === DOWN) throw new Error('ECONNREFUSED');
      const socket = connect((port === 443 ? secure : plain).port, '127.0.0.1');
      await once(socket, 'connect');
      return socket;
    },
  };
  const origins = ['http://hooks.test', 'https://hooks.test', 'https://localhost'];
  const allowList = new AllowList(origins, ['192.0.2.0/24']);
  const sender = new Sender({ allowList, network, secrets: () => SECRETS, timeoutMs, clock: systemClock });
  const send = (url: string, signal = new AbortController().signal) =>
    sender.send(
      { id: 'msg_1', namespace: '', url, headers: {}, body: Buffer.from('{"text":"Grüße"}') },
      signal,
    );
  return { calls, send };
}

describe('the sender of webhooks', () => {
  test('a request goes to the checked address, and verifies with each of two secrets', async () => {
    const { calls, send } = setUp([[PRIVATE, DOWN, ALLOWED]]);
    const sent = send('http://hooks.test/a b?c=\r\nd#e');
    const request = await plain.answer('/a%20b?c=d');
    expect(await sent).toEqual({ result: 'delivered' });
    expect(calls).toEqual(['resolve hooks.test', `connect ${DOWN}:80`, `connect ${ALLOWED}:80`]);
    expect(request.headers).toMatchObject({ host: 'hooks.test', 'webhook-id': 'msg_1' });
    for (const secret of SECRETS) expect(verified(request, secret)).toEqual({ text: 'Grüße' });
    expect(() => verified(request, webhookSecret())).toThrow('No matching signature');
  });

  test('a URL that is not allowed is neither resolved nor called', async () => {
    const { calls, send } = setUp([[ALLOWED]]);
    expect(await send('http://other.test/')).toMatchObject({ result: 'refused' });
    expect(calls).toEqual([]);
  });

  test('a name whose DNS answer changes to private addresses gets no further connection', async () => {
    const { calls, send } = setUp([[ALLOWED], [PRIVATE, '::ffff:127.0.0.1']]);
    await Promise.all([send('http://hooks.test/rebind'), plain.answer('/rebind')]);
    expect(await send('http://hooks.test/rebind')).toEqual({
      result: 'refused',
      reason: expect.stringContaining('webhooks.allowNetworks'),
    });
    expect(calls).toEqual(['resolve hooks.test', `connect ${ALLOWED}:80`, 'resolve hooks.test']);
  });

  test('a redirect is a failure, and is not followed', async () => {
    const { calls, send } = setUp([[ALLOWED]]);
    const sent = send('http://hooks.test/moved');
    (await plain.next('/moved')).response.writeHead(307, { location: `${plain.origin}/new` }).end();
    expect(await sent).toEqual({ result: 'failed', reason: expect.stringContaining('not followed') });
    expect([calls.length, plain.pending('/new')]).toEqual([2, []]);
  });

  test('the connection is closed after the status of a response that never ends', async () => {
    const sent = setUp([[ALLOWED]]).send('http://hooks.test/endless');
    const { response } = await plain.next('/endless');
    const closed = once(response, 'close');
    response.writeHead(200).write('x');
    expect(await sent).toEqual({ result: 'delivered' });
    await closed;
  });

  test.each([
    ['receiver', [ALLOWED]],
    ['resolver', new Promise<string[]>(() => {})],
  ])('a silent %s fails the attempt at the time limit', async (_, answer) => {
    expect(await setUp([answer], 30).send('http://hooks.test/silent')).toEqual({
      result: 'failed',
      reason: 'no response within 30 ms (webhooks.timeoutMs)',
    });
  });

  test('concurrent requests share a lookup, and reject when their signal aborts', async () => {
    const { calls, send } = setUp([new Promise(() => {})]);
    const stop = new AbortController();
    const sent = [1, 2].map(() => send('http://hooks.test/', stop.signal).catch((error: unknown) => error));
    stop.abort('stopping');
    expect(await Promise.all(sent)).toEqual(['stopping', 'stopping']);
    expect(calls).toEqual(['resolve hooks.test']);
  });

  test('a certificate must be trusted, and must name the host of the URL', async () => {
    const { send } = setUp([['127.0.0.1'], [ALLOWED], ['127.0.0.1']]);
    expect(await send('https://localhost/tls')).toMatchObject({
      reason: expect.stringContaining('self-signed'),
    });
    const trusted = getCACertificates();
    setDefaultCACertificates([CERTIFICATE]);
    try {
      expect(await send('https://hooks.test/tls')).toMatchObject({
        reason: expect.stringContaining("is not in the cert's altnames"),
      });
      const [outcome] = await Promise.all([send('https://localhost/tls'), secure.answer('/tls')]);
      expect(outcome).toEqual({ result: 'delivered' });
    } finally {
      setDefaultCACertificates(trusted);
    }
  });
});
