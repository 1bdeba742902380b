import { PassThrough } from 'node:stream';
import { Metadata } from '@grpc/grpc-js';
import { expect, jest, test } from '@jest/globals';
import { EventChannels } from '../../../../src/client/connection/event-channels.ts';
import { BROKER_HEADER } from '../../../../src/wire/native/broker-liveness.ts';

test('an upload outlasts a broker that has served another call of its channel', () => {
  const newStream = () => Object.assign(new PassThrough(), { cancel: jest.fn() });
  const download = newStream();
  let endUpload: (() => void) | undefined;
  const client = {
    makeServerStreamRequest: () => download,
    makeClientStreamRequest(...args: (() => void)[]) {
      endUpload = args.at(-1);
      return newStream();
    },
    close: jest.fn(),
  };
  const timers: (() => void)[] = [];
  const brokerDied = jest.fn();
  const channels = new EventChannels({
    dial: () => client as never,
    renew: (same) => same,
    metadata: new Metadata(),
    clock: { after: (_: number, run: () => void) => timers.push(run) } as never,
    hedger: { hedge() {}, brokerDied } as never,
    ifDead: (_, then) => then(),
  });
  channels.download(Buffer.alloc(0));
  download.emit('metadata', Metadata.fromHttp2Headers({ [BROKER_HEADER]: 'replaced' }));
  const upload = channels.upload();

  timers.shift()!();
  expect(download.cancel).toHaveBeenCalledTimes(1);
  download.emit('status');
  expect(upload.failed.aborted).toBe(false);
  timers.shift()!();
  expect(brokerDied).toHaveBeenCalledTimes(1);
  expect(client.close).not.toHaveBeenCalled();

  endUpload!();
  expect(client.close).toHaveBeenCalledTimes(1);
});
