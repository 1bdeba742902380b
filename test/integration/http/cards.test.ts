import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import { connect } from '../../../src/client/index.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';

const APP = 'https://app.example.org';
const TASK_BYTES = 2 ** 20;

const broker = new TestBroker({ http: { corsOrigins: APP }, limits: { taskBytes: TASK_BYTES } });
let http: HttpClient;

beforeAll(async () => {
  await broker.start();
  http = new HttpClient(broker.embedded.httpPort);
});

afterAll(() => broker.remove());

function pathOf(mailbox: string): string {
  return `/v1/mailboxes/${encodeURIComponent(mailbox)}/card`;
}

function put(mailbox: string, body: string | Buffer, headers = {}) {
  return http.get(pathOf(mailbox), { method: 'PUT', body, headers });
}

function nested(depth: number): string {
  return `{"inputSchema":{"enum":${'['.repeat(depth)}${']'.repeat(depth)}}}`;
}

describe('cards over HTTP', () => {
  test('a card is returned as it was put, with the backlog of its offline mailbox', async () => {
    const card = {
      description: 'Reads "scans"\n<script>',
      examples: ['{"page":1}'],
      tags: ['ocr'],
      inputSchema: { type: 'object', required: ['page'] },
      outputSchema: {},
      a2aCard: {},
    };
    expect(await put('team/ocr', JSON.stringify(card))).toMatchObject({ status: 204, text: '' });
    await http.publish('team/ocr');
    expect((await http.get(pathOf('team/ocr'))).json).toEqual({
      mailbox: 'team/ocr',
      ...card,
      updatedAt: expect.stringMatching(/^\d{4}-.*Z$/),
      online: false,
      workers: 0,
      queued: 1,
      running: 0,
      suspended: 0,
    });
  });

  test('a card is online while a worker is attached', async () => {
    await put('type:live', '{"description":"Works"}');
    await using hub = await connect({ address: `127.0.0.1:${broker.embedded.grpcPort}`, logger: false });
    await hub.work('type:live', () => 'done');
    expect((await http.get(pathOf('type:live'))).json).toMatchObject({ online: true, workers: 1 });
  });

  test('a put replaces the whole card', async () => {
    await put('replaced', '{"description":"Old","tags":["old"],"inputSchema":{}}');
    await put('replaced', '{"description":"New"}');
    const { json } = await http.get(pathOf('replaced'));
    expect(json).toMatchObject({ description: 'New', tags: [] });
    expect(json).not.toHaveProperty('inputSchema');
  });

  test('a schema keeps all digits of its numbers, and any property name', async () => {
    const schema = '{"maximum":18446744073709551615,"enum":[1.10,1e400],"properties":{"__proto__":{}}}';
    await put('exact', `{"inputSchema":${schema},\n"outputSchema":${schema}}`);
    for (const path of [pathOf('exact'), '/v1/cards?prefix=exact'])
      expect((await http.get(path)).text).toContain(`"inputSchema":${schema},"outputSchema":${schema}`);
  });

  test('the list of cards is filtered by prefix, sorted by mailbox, and paged', async () => {
    for (const mailbox of ['page-c', 'page-a', 'other', 'page-b']) await put(mailbox, '{"tags":["t"]}');
    const list = '/v1/cards?prefix=page-&pageSize=2';
    const { json: first } = await http.get(list);
    expect(first.cards).toMatchObject([{ mailbox: 'page-a' }, { mailbox: 'page-b' }]);
    expect((await http.get(`${list}&pageToken=${encodeURIComponent(first.nextPageToken)}`)).json).toEqual({
      cards: [expect.objectContaining({ mailbox: 'page-c', tags: ['t'], online: false })],
      missingPools: [],
    });
  });

  test('a delete says whether there was a card, and keeps the tasks', async () => {
    await put('retired', '{"description":"Old"}');
    const task = await http.publish('retired');
    for (const deleted of [true, false])
      expect((await http.get(pathOf('retired'), { method: 'DELETE' })).json).toEqual({ deleted });
    expect((await http.get(pathOf('retired'))).json).toMatchObject({ status: 404, code: 'not_found' });
    expect((await http.get(task)).json.state).toBe('queued');
  });

  test.each([
    ['is empty', '', 400, /^body: is not JSON/],
    ['is cut off', '{"description":', 400, /^body: is not JSON/],
    ['is not UTF-8', Buffer.from('{"description":"\xff"}', 'latin1'), 400, /^body: is not UTF-8/],
    ['is not an object', 'null', 400, /^body: .*expected object/],
    ['has an unknown field', '{"input_schema":{}}', 400, /^input_schema: unknown field; use .*inputSchema/],
    ['has a number as a tag', '{"tags":["a",1]}', 400, /^tags\[1\]: .*expected string/],
    ['has an empty tag', '{"tags":[""]}', 400, /tags/],
    ['has half of a surrogate pair', '{"description":"\\ud800"}', 400, /^description: .*surrogate/],
    ['has a schema as text', '{"inputSchema":"{}"}', 400, /^inputSchema: .*expected object/],
    ['has a list as a schema', '{"outputSchema":[]}', 400, /^outputSchema: .*expected object/],
    ['has a schema of 1,000 levels', nested(1000), 400, /nest|deep|levels/],
    ['has a schema of 100,000 levels', nested(100_000), 400, /^body: is nested more than 128 levels deep/],
    ['exceeds the size of a card', JSON.stringify({ description: 'x'.repeat(40_000) }), 400, /^card/],
    ['exceeds 256 KiB', `{${' '.repeat(2 ** 18)}}`, 400, /^body: .*too large for a card/],
    ['exceeds limits.taskBytes', ' '.repeat(TASK_BYTES + 1), 413, /limits\.taskBytes/],
  ])('a body that %s is refused, and the stored card stays', async (_what, body, status, detail) => {
    await put('kept', '{"description":"Kept"}');
    expect(await put('kept', body, { connection: 'keep-alive' })).toMatchObject({
      status,
      headers: { 'content-type': 'application/problem+json' },
      json: { detail: expect.stringMatching(detail) },
    });
    expect((await http.get(pathOf('kept'))).json.description).toBe('Kept');
  });

  test('a page of a listed origin may put a card after a preflight', async () => {
    const headers = { origin: APP, 'access-control-request-method': 'PUT' };
    const preflight = await http.get(pathOf('page'), { method: 'OPTIONS', headers });
    expect(preflight.headers['access-control-allow-origin']).toBe(APP);
    expect(preflight.headers['access-control-allow-methods']!.split(', ')).toContain('PUT');
    expect((await put('page', '{"description":"Mine"}', { origin: APP })).status).toBe(204);
  });

  test('a foreign page can neither read, replace nor delete a card', async () => {
    await put('guarded', '{"description":"Kept"}');
    const headers = { origin: 'https://other.example', 'access-control-request-method': 'PUT' };
    const replies = [
      await put('guarded', '{"description":"Changed"}', headers),
      await http.get('/v1/cards', { headers }),
    ];
    for (const method of ['OPTIONS', 'GET', 'DELETE'])
      replies.push(await http.get(pathOf('guarded'), { method, headers }));
    expect(replies.map(({ status }) => status)).toEqual([403, 403, 403, 403, 403]);
    expect((await http.get(pathOf('guarded'))).json.description).toBe('Kept');
  });
});
