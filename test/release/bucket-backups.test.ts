/** What level 5 stores for backups: objects in a bucket, the id of the cluster, and the state of its initial restore. */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { CliProcess } from '../support/brokers/serve.ts';
import { BUCKET, S3_KEY, S3Server } from '../support/s3/server.ts';
import type { BrokerProcess } from './sandbox.ts';
import { Sandbox, TIMEOUT_MS } from './sandbox.ts';
import type { Version } from './versions.ts';
import { CURRENT, testedReleases } from './versions.ts';

let s3: S3Server;
beforeAll(async () => void (s3 = await S3Server.start()));
afterAll(() => s3?.remove());

test.each(testedReleases(5))(
  'a backup of $name in a bucket is restored and pruned, and its initial restore is not repeated',
  async (release) => {
    await using sandbox = new Sandbox();
    // The AWS SDK must find no settings of this machine, and call only the test's server.
    const env = { ...S3_KEY, AWS_ENDPOINT_URL: s3.url, AWS_EC2_METADATA_DISABLED: 'true', HOME: sandbox.dir };
    const run = async ({ cli }: Version, { grpc }: BrokerProcess, ...command: string[]): Promise<void> => {
      const args = [...command, '--broker', grpc, '--dir', `s3://${BUCKET}/${release.version}`];
      const { code, stderr } = await new CliProcess(args, env, [process.execPath, cli]).ended;
      if (code !== 0) throw new Error(stderr);
    };
    const serve = ({ cli }: Version, folder: string) =>
      sandbox.serve(cli, '--shards', '1', '--data-dir', folder);
    const publish = async ({ grpc }: BrokerProcess, id: string): Promise<void> => {
      await using hub = await release.connect(grpc, 'writer');
      await hub.publish({ to: 'clerk', id });
    };
    const tasksAt = async ({ grpc }: BrokerProcess): Promise<string[]> => {
      await using hub = await CURRENT.connect(grpc, 'reader');
      return (await Array.fromAsync(hub.listTasks({ mailbox: 'clerk' }))).map(({ id }) => id).sort();
    };

    const [origin, released, empty] = await Promise.all([
      serve(release, 'origin'),
      serve(release, 'copy'),
      serve(CURRENT, 'empty'),
    ]);
    await publish(origin, 'first');
    await run(release, origin, 'backup');
    await run(CURRENT, empty, 'restore');
    expect(await tasksAt(empty)).toEqual(['first']);

    await run(release, released, 'restore', '--once');
    await publish(released, 'second');
    await run(release, released, 'backup');
    await released.stop('SIGTERM');
    const upgraded = await serve(CURRENT, 'copy');
    // Without the stored state, the broker would refuse this, because it has tasks.
    await run(CURRENT, upgraded, 'restore', '--once');
    expect(await tasksAt(upgraded)).toEqual(['first', 'second']);

    const [ofOrigin, ofCopy] = await s3.keys(release.version);
    await run(CURRENT, upgraded, 'backup', '--keep', '1');
    expect(await s3.keys(release.version)).toEqual([ofOrigin, expect.not.stringContaining(ofCopy!)]);
  },
  TIMEOUT_MS,
);
