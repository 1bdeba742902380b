// @own-process because it changes the environment
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { buffer, text } from 'node:stream/consumers';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { connect, upload } from '../../../src/client/index.ts';
import { readStoreRecord, UNACCEPTED_LOSS_ENV } from '../../../src/wire/documents/store-record.ts';
import { Admin } from '../../../src/wire/gen/agenthub/v1/admin_pb.ts';
import { Authority } from '../../support/access/authority.ts';
import type { TestBroker } from '../../support/brokers/broker.ts';
import { brokers } from '../../support/brokers/broker.ts';
import { TestTerminal } from '../../support/brokers/terminal.ts';
import { IS_FULL_FORM, longTest } from '../../support/full-form.ts';
import { until } from '../../support/inbox.ts';
import { NatsServer } from '../../support/nats/server.ts';
import { replaceStore } from '../../support/nats/stores.ts';
import { s3Front } from '../../support/s3/front.ts';
import { BUCKET, S3_KEY, S3_READ_KEY, S3Server } from '../../support/s3/server.ts';

const NO_KEY = { AWS_ACCESS_KEY_ID: '', AWS_SECRET_ACCESS_KEY: '' };
const PRUNE = '--prune-predecessors';
const dir = mkdtempSync(join(tmpdir(), 'agenthub-bucket-'));
const pool = brokers();
let s3: S3Server;
let nats: NatsServer;
/** Has one task, and one backup with the key `good`. */
let source: TestBroker;
let good: string;
let folder: string;
let terminal: TestTerminal;

beforeAll(async () => {
  process.env['AWS_EC2_METADATA_DISABLED'] = 'true';
  [s3, nats] = await Promise.all([S3Server.start(), NatsServer.start()]);
});
beforeEach(async () => {
  folder = `team a+b/${randomBytes(4).toString('hex')}`;
  source = await pool.start();
  await publish(source, 'first');
  good = keyOf(await backUp());
});
afterAll(async () => {
  await Promise.all([s3?.remove(), nats?.remove()]);
  rmSync(dir, { recursive: true });
});

const urlOf = (key: string) => `s3://${BUCKET}/${key}`;
const addressOf = ({ embedded }: TestBroker) => `127.0.0.1:${embedded.grpcPort}`;
const hubOf = (broker: TestBroker) => connect({ address: addressOf(broker), agent: 'ann', logger: false });
const sizeOf = ({ broker }: TestBroker) =>
  broker.owners.reduce((sum, { state }) => sum + state.tasks.count, 0);
const failure = (code: number, message: string) => ({ code, stderr: expect.stringContaining(message) });
const backUp = (env = {}, keep = 1, broker = source, ...flags: string[]) =>
  cli(broker, ['backup', '--dir', urlOf(folder), '--keep', `${keep}`, ...flags], env);
const restoreOnce = (broker: TestBroker, env = {}) =>
  cli(broker, ['restore', '--once', '--dir', urlOf(folder)], env);

/** The SDK reads credentials from the process. It must find none of this machine, and call only the test's servers. */
function cli(broker: TestBroker, args: string[], variables = {}) {
  const env = {
    ...S3_KEY,
    AWS_ENDPOINT_URL: s3.url,
    AWS_EC2_METADATA_DISABLED: 'true',
    AWS_CONFIG_FILE: join(dir, 'none'),
    AWS_SHARED_CREDENTIALS_FILE: join(dir, 'none'),
    ...variables,
  };
  for (const name of Object.keys(process.env))
    if (name.startsWith('AWS_')) Reflect.deleteProperty(process.env, name);
  Object.assign(process.env, env);
  terminal = new TestTerminal(env);
  return terminal.run('--broker', addressOf(broker), '--json', ...args);
}

function keyOf({ code, stdout, stderr }): string {
  expect({ code, stderr }).toEqual({ code: 0, stderr: expect.not.stringMatching(/error|can't/) });
  return JSON.parse(stdout).file.slice(urlOf('').length);
}

async function publish(broker: TestBroker, id: string, more = {}): Promise<void> {
  await using hub = await hubOf(broker);
  await hub.publish({ to: 'clerk', id, ...more });
}

function fileWith(name: string, content: string): string {
  writeFileSync(join(dir, name), content);
  return join(dir, name);
}

longTest(
  'a backup of several parts is restored with a read-only key, although a download breaks',
  async () => {
    const scan = randomBytes(17 * 2 ** 20);
    await publish(source, 'scan', { to: 'scans', payload: upload(scan) });
    const newest = keyOf(await backUp({}, 2));
    let ranges = 0;
    using front = await s3Front(s3, {
      intercept({ headers, socket }) {
        return (
          headers.range && ++ranges === 3 && socket.end('HTTP/1.1 206 OK\r\ncontent-length: 9\r\n\r\npart')
        );
      },
    });
    const target = await pool.start();
    const env = { ...S3_READ_KEY, AWS_ENDPOINT_URL_S3: front.url };
    expect(keyOf(await cli(target, ['restore', '--dir', `${urlOf(folder)}/`], env))).toBe(newest);
    expect([sizeOf(target), ranges > 3]).toEqual([2, true]);
    await using hub = await hubOf(target);
    const received = Promise.withResolvers<Buffer>();
    await hub.work('scans', (task) => buffer(task.open()).then(received.resolve, received.reject));
    expect((await received.promise).equals(scan)).toBe(true);
  },
);

test('--keep deletes only earlier backups of its own cluster in its own folder', async () => {
  const others = [
    `${folder}/notes.txt`,
    `${good}.saved`,
    good.replace('/agenthub', '/2020/agenthub'),
    good.replace(/agenthub-\d{4}/, 'agenthub-2999'),
  ];
  for (const key of others) await s3.put(key, 'other');
  const foreign = await backUp({}, 1, await pool.start());
  expect(foreign.stderr).toContain('has backups of other clusters');
  expect(await s3.keys(folder)).toContain(good);
  const own = [keyOf(await backUp({}, 2)), keyOf(await backUp({}, 2))];
  expect(await s3.keys(folder)).toEqual([...others, keyOf(foreign), ...own].sort());
});

test("a restore does not take the backup of an empty successor for its predecessor's", async () => {
  const empty = keyOf(await backUp({}, 1, await pool.start()));
  expect(await restoreOnce(await pool.start())).toMatchObject(failure(5, `${urlOf(empty)}, ${urlOf(good)}`));
});

describe('a cluster that was restored from the folder', () => {
  let successor: TestBroker;
  beforeEach(async () => void keyOf(await restoreOnce((successor = await pool.start()))));

  test("leaves the original's backups, and names them", async () => {
    keyOf(await backUp({}, 1, successor));
    const own = await backUp({}, 1, successor);
    expect(await s3.keys(folder)).toEqual([good, keyOf(own)]);
    expect(own.stderr).toContain(`which --keep has left: ${good.slice(folder.length + 1)};`);
    expect(keyOf(await restoreOnce(await pool.start()))).toBe(keyOf(own));
  });

  test("has the latest backup, and on request expires only its predecessors' backups", async () => {
    const second = await backUp({}, 2, successor, PRUNE);
    expect([second.stderr, await s3.keys(folder)]).toEqual(['', [good, keyOf(second)]]);
    const third = await pool.start();
    expect([keyOf(await restoreOnce(third)), sizeOf(third)]).toEqual([keyOf(second), 1]);
    const unrelated = keyOf(await backUp({}, 1, await pool.start()));
    const own = keyOf(await backUp({}, 2, third, PRUNE));
    expect(await s3.keys(folder)).toEqual([keyOf(second), unrelated, own]);
  });

  test('does not replace an original that still takes backups', async () => {
    const older = keyOf(await backUp({}, 2, successor));
    const original = keyOf(await backUp({}, 2));
    const newer = keyOf(await backUp({}, 2, successor, PRUNE));
    expect(await s3.keys(folder)).toEqual([good, older, original, newer]);
    expect(await restoreOnce(await pool.start())).toMatchObject(
      failure(5, `${urlOf(newer)}, ${urlOf(original)}`),
    );
  });

  test('expires only its own backups if it may not read objects', async () => {
    using front = await s3Front(s3, {
      intercept: ({ headers }, response) => headers.range && response.writeHead(403).end(),
    });
    keyOf(await backUp({}, 2, successor));
    const own = await backUp({ AWS_ENDPOINT_URL: front.url }, 1, successor, PRUNE);
    expect(own.stderr).toContain('s3:GetObject');
    expect(await s3.keys(folder)).toEqual([good, keyOf(own)]);
  });
});

test('unfinished uploads are deleted on a server that lists none by prefix', async () => {
  const [own, other] = [good, good.replace('/agenthub', '/2020/agenthub')];
  for (const Key of [own, other]) await s3.client.createMultipartUpload({ Bucket: BUCKET, Key });
  using front = await s3Front(s3, {
    intercept: ({ url }, response) =>
      /prefix=.*&uploads/.test(url!) && response.end('<ListMultipartUploadsResult/>'),
  });
  keyOf(await backUp({ AWS_ENDPOINT_URL: front.url }));
  expect(await s3.uploads(folder)).toEqual([other]);
});

test('the region is that of the variable, of the profile, or us-east-1', async () => {
  const regions = new Set<string | undefined>();
  using front = await s3Front(s3, {
    intercept: ({ headers }) => void regions.add(headers.authorization!.split('/')[2]),
  });
  const profile = { AWS_CONFIG_FILE: fileWith('config', '[default]\nregion = eu-west-3\n') };
  for (const env of [{ ...profile, AWS_REGION: 'eu-north-1' }, profile, {}])
    keyOf(await backUp({ ...env, AWS_ENDPOINT_URL: front.url }));
  expect([...regions]).toEqual(['eu-north-1', 'eu-west-3', 'us-east-1']);
});

test("a server that refuses the profile's region gets us-east-1, unless a variable names the region", async () => {
  using front = await s3Front(s3, {
    intercept: ({ headers }, response) =>
      !headers.authorization!.includes('/us-east-1/') &&
      response.writeHead(400).end('<Error><Code>AuthorizationHeaderMalformed</Code></Error>'),
  });
  const AWS_CONFIG_FILE = fileWith('config', '[default]\nregion = eu-west-3\n');
  const env = { AWS_CONFIG_FILE, AWS_ENDPOINT_URL: front.url };
  const key = keyOf(await backUp(env));
  expect(keyOf(await cli(await pool.start(), ['restore', urlOf(key)], env))).toBe(key);
  expect((await backUp({ ...env, AWS_REGION: 'eu-west-3' })).stderr).toContain('the region is wrong');
});

test('a loss that only the operator has noticed costs no backup', async () => {
  const env = { [UNACCEPTED_LOSS_ENV]: 'copy-1' };
  for (const place of [urlOf(folder), dir])
    expect(await cli(source, ['backup', '--dir', place, '--keep', '1'], env)).toMatchObject(
      failure(5, 'accept-loss=copy-1'),
    );
  expect(await s3.keys(folder)).toEqual([good]);
});

longTest('an older copy costs no backup, nor does an empty store that no broker notices', async () => {
  await using cleanup = new AsyncDisposableStack();
  const server = cleanup.adopt(await NatsServer.start(), (started) => started.remove());
  const settings = {
    shards: 1,
    data: { log: 'jetstream' },
    nats: { servers: server.url, streamPrefix: 't' },
  };
  const broker = await pool.start(settings);
  const restart = async (change: () => void) => {
    await broker.stop();
    await server.stop();
    change();
    await server.start();
    await broker.start();
  };
  cleanup.defer(() => broker.stop());
  await restart(() => server.keepStore());
  await publish(broker, 'lost');
  const last = keyOf(await backUp({}, 1, broker));
  const notes = join(broker.dir, 'nats-t.json');
  await until(
    () =>
      readStoreRecord(readFileSync(notes, 'utf8'))!.marks['t-0']?.sequence ===
      broker.broker.log.extent(0).last,
  );
  await restart(() => server.loseSince());
  expect(await backUp({}, 1, broker)).toMatchObject(failure(5, 'RecordsLost'));
  await restart(() => replaceStore(server));
  expect(await backUp({}, 1, broker)).toMatchObject(failure(5, 'LogReplaced'));
  await restart(() => {
    replaceStore(server);
    rmSync(notes);
  });
  const unaware = await backUp({}, 1, broker);
  expect(unaware.stderr).toContain('has backups of other clusters or of unknown origin (2)');
  expect(await s3.keys(folder)).toEqual([good, last, keyOf(unaware)]);
});

test('wrong settings are named, and cost no backup', async () => {
  for (const [code, message, env] of [
    [6, 'the secret key is wrong', { AWS_SECRET_ACCESS_KEY: 'wrong' }],
    [6, 'the access key is unknown', { AWS_ACCESS_KEY_ID: 'wrong' }],
    [6, 'no credentials were found', NO_KEY],
    [6, "can't be written: access is denied", S3_READ_KEY],
    [2, 'AWS_ACCESS_KEY_ID has white space', { AWS_ACCESS_KEY_ID: `${S3_KEY.AWS_ACCESS_KEY_ID}\n` }],
    [2, 'AWS_SECRET_ACCESS_KEY has white space', { AWS_SECRET_ACCESS_KEY: 'secret ' }],
    [2, 'must not name the bucket', { AWS_ENDPOINT_URL: `${s3.url}/${BUCKET}/` }],
    [2, 'must not name a bucket', { AWS_ENDPOINT_URL: `${s3.url}/${BUCKET}/hub` }],
    [2, 'must be a URL', { AWS_ENDPOINT_URL: `127.0.0.1:${s3.port}` }],
  ] as const)
    expect(await backUp(env)).toMatchObject(failure(code, message));
  for (const [code, message, ...args] of [
    [4, 'the bucket does not exist', 'backup', '--dir', 's3://missing/hub'],
    [4, 'the bucket does not exist', 'restore', 's3://missing/hub.backup'],
    [4, 'there is no such backup', 'restore', urlOf('nothing')],
    [4, 'has no backup', 'restore', '--dir', urlOf('')],
    [2, 's3://bucket/path', 'backup', '--dir', `s3:/${BUCKET}/one`],
    [2, 'a control character', 'backup', '--dir', urlOf('a\nb')],
    [2, 'a segment', 'backup', '--dir', urlOf('/hub')],
    [2, 'a segment', 'backup', urlOf('x/../y')],
    [2, 'is a folder', 'backup', urlOf('')],
    [2, 's3://bucket/path', 'backup', '--dir', `${s3.url}/${BUCKET}`],
  ] as const)
    expect(await cli(source, args)).toMatchObject(failure(code, message));
  expect(await s3.keys(folder)).toEqual([good]);
});

test('an interrupted upload leaves the object that it would replace, and no parts', async () => {
  await publish(source, 'second');
  using front = await s3Front(s3, {
    intercept({ method }) {
      if (method === 'PUT') terminal.interrupt();
    },
  });
  expect(await cli(source, ['backup', urlOf(good)], { AWS_ENDPOINT_URL: front.url })).toMatchObject(
    failure(8, 'interrupted'),
  );
  expect(await s3.uploads(folder)).toEqual([]);
  expect(JSON.parse((await restoreOnce(await pool.start())).stdout).tasks).toBe(1);
});

longTest(
  'a lost connection costs no backup, and the next backup deletes only its own unfinished upload',
  async () => {
    await publish(source, 'scan', { payload: upload(randomBytes(17 * 2 ** 20)) });
    let isCut = false;
    using front = await s3Front(s3, {
      intercept: ({ url, socket }) => (isCut ||= url!.includes('partNumber=2')) && socket.destroy(),
    });
    expect(await backUp({ AWS_ENDPOINT_URL: front.url })).toMatchObject(failure(7, 'was interrupted'));
    expect([await s3.keys(folder), await s3.uploads(folder)]).toEqual([[good], [expect.any(String)]]);
    const Key = good.replace(/\w+\.backup$/, '000000000000.backup');
    await s3.client.createMultipartUpload({ Bucket: BUCKET, Key });
    const next = keyOf(await backUp());
    expect([await s3.keys(folder), await s3.uploads(folder)]).toEqual([[next], [Key]]);
  },
);

longTest('a refused deletion is reported, and the new backup stays', async () => {
  using front = await s3Front(s3, {
    intercept: ({ method }, response) => method === 'DELETE' && response.writeHead(403).end(),
  });
  expect(await backUp({ AWS_ENDPOINT_URL: front.url })).toMatchObject(failure(3, 'old backups remain'));
  expect(await s3.keys(folder)).toEqual([good, expect.any(String)]);
});

longTest('a private CA is trusted only with AWS_CA_BUNDLE', async () => {
  const authority = new Authority();
  using front = await s3Front(s3, { tls: authority.issue() });
  expect(await backUp({ AWS_ENDPOINT_URL: front.url })).toMatchObject(failure(7, 'is not trusted'));
  const next = keyOf(
    await backUp({ AWS_ENDPOINT_URL: front.url, AWS_CA_BUNDLE: fileWith('ca', authority.cert) }),
  );
  expect(await s3.keys(folder)).toEqual([next]);
});

longTest.each(['a web identity', 'a credentials agent'])(
  "a pod's token is exchanged through %s",
  async (kind) => {
    const credentials = {
      AccessKeyId: S3_KEY.AWS_ACCESS_KEY_ID,
      SecretAccessKey: S3_KEY.AWS_SECRET_ACCESS_KEY,
      Expiration: '2999-01-01T00:00:00Z',
    };
    const xml = (name: string, content: string) => `<${name}>${content}</${name}>`;
    const fields = Object.entries(credentials).map(([name, value]) => xml(name, value));
    const assumed = xml('AssumeRoleWithWebIdentityResult', xml('Credentials', fields.join('')));
    const tokens: unknown[] = [];
    using issuer = await s3Front(s3, {
      async intercept(request, response) {
        const { authorization } = request.headers;
        tokens.push(authorization ?? new URLSearchParams(await text(request)).get('WebIdentityToken'));
        response.end(
          authorization
            ? JSON.stringify({ ...credentials, Token: '' })
            : xml('AssumeRoleWithWebIdentityResponse', assumed),
        );
      },
    });
    const token = fileWith('token', 'token-of-pod');
    const identity =
      kind === 'a web identity'
        ? {
            AWS_ENDPOINT_URL_STS: issuer.url,
            AWS_WEB_IDENTITY_TOKEN_FILE: token,
            AWS_ROLE_ARN: 'arn:aws:iam::000000000000:role/backup',
          }
        : { AWS_CONTAINER_CREDENTIALS_FULL_URI: issuer.url, AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: token };
    const next = keyOf(await backUp({ ...NO_KEY, ...identity }));
    expect([await s3.keys(folder), tokens]).toEqual([[next], ['token-of-pod']]);
  },
);

describe('restore --once', () => {
  test.each(IS_FULL_FORM ? ['file', 'jetstream'] : ['jetstream'])(
    'restores nothing again after a restart on the %s log',
    async (log) => {
      const target = await pool.start({
        shards: 2,
        data: { log },
        ...(log === 'file' ? {} : { nats: { servers: nats.url } }),
      });
      expect(keyOf(await restoreOnce(target))).toBe(good);
      keyOf(await backUp({}, 1, target));
      await publish(source, 'second');
      const newer = keyOf(await backUp());
      await target.stop();
      await target.start();
      const again = await restoreOnce(target, NO_KEY);
      expect(JSON.parse(again.stdout)).toEqual({ file: urlOf(good), alreadyRestored: true });
      expect(await cli(target, ['restore', '--once', urlOf(newer)])).toMatchObject(
        failure(5, 'has started from'),
      );
      // The cluster still recognizes its own backups.
      const own = keyOf(await backUp({}, 1, target));
      expect([await s3.keys(folder), sizeOf(target)]).toEqual([[newer, own], 1]);
    },
  );

  longTest('continues with the backup that it has begun', async () => {
    const target = await pool.start();
    let reads = 0;
    // The third read follows the verification.
    using front = await s3Front(s3, {
      intercept: ({ headers }, response) => headers.range && ++reads === 3 && response.writeHead(403).end(),
    });
    expect(await restoreOnce(target, { AWS_ENDPOINT_URL: front.url })).toMatchObject(failure(6, 'denied'));
    const newer = keyOf(await backUp({}, 2));
    expect(await cli(target, ['restore', '--once', urlOf(newer)])).toMatchObject(failure(5, 'has a part of'));
    expect([keyOf(await restoreOnce(target)), sizeOf(target)]).toEqual([good, 1]);
  });

  longTest('restores nothing of a truncated backup, and then accepts another one', async () => {
    const { Body } = await s3.client.getObject({ Bucket: BUCKET, Key: good });
    await s3.put(keyOf(await backUp({}, 2)), (await Body!.transformToByteArray()).subarray(0, -5));
    const target = await pool.start();
    expect([await restoreOnce(target), sizeOf(target)]).toMatchObject([failure(9, 'is truncated'), 0]);
    expect(keyOf(await cli(target, ['restore', '--once', urlOf(good)]))).toBe(good);
  });

  longTest('is not complete while the cluster refuses items', async () => {
    await publish(source, 'large', { payload: randomBytes(900_000) });
    keyOf(await backUp());
    const target = await pool.start({ limits: { taskBytes: '64KiB' } });
    expect(await restoreOnce(target)).toMatchObject(failure(3, 'has refused 1'));
    expect(await restoreOnce(target)).toMatchObject(failure(3, 'has refused 1'));
  });

  test.each([
    ['has a task', (target) => publish(target, 'own')],
    ['was backed up', (target) => target.call(Admin.method.exportBackup, {})],
    [
      'has run a task',
      async (target) => {
        await using hub = await hubOf(target);
        await hub.work('echo', () => 'done');
        await hub.request({ to: 'echo', retain: true });
      },
    ],
  ])('refuses a cluster that %s', async (what, use) => {
    const target = await pool.start();
    await use(target);
    const refusal = await restoreOnce(target);
    expect(refusal).toMatchObject(failure(5, what === 'was backed up' ? what : 'has data of its own'));
    expect(refusal.stderr).toContain('omit --once');
  });
});
