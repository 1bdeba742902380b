import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import type { ClientHttp2Session } from 'node:http2';
import { connect as connectHttp2 } from 'node:http2';
import type { Socket } from 'node:net';
import { connect as connectTcp } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect as connectTls } from 'node:tls';
import { create, fromBinary, toBinary } from '@bufbuild/protobuf';
import { describe, expect, test } from '@jest/globals';
import { Broker } from '../../../src/wire/gen/agenthub/v1/broker_pb.ts';
import { ClientFrameSchema, ServerFrameSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { Authority, MountedSecret } from '../../support/access/authority.ts';
import { ServeProcess } from '../../support/brokers/serve.ts';
import { grpcMessage } from '../../support/network/http2.ts';

/** Fewer than the kernel's queue holds: 128 on macOS. */
const CLIENTS = 90;
const PREFIX_BYTES = 5;

const authority = new Authority();

describe.each(['plain text', 'TLS', 'mutual TLS'])(
  'many clients that connect at once with %s',
  (security) => {
    /** Suspends a new broker, and connects the clients. So the broker finds all of them in the kernel's queue. */
    async function burst(stack: AsyncDisposableStack) {
      const dir = mkdtempSync(join(tmpdir(), 'agenthub-burst-'));
      stack.defer(() => rmSync(dir, { recursive: true, force: true }));
      const secret = stack.adopt(new MountedSecret(authority.issue(), authority.cert), (files) =>
        files.remove(),
      );
      const broker = await ServeProcess.start(dir, [
        ...(security === 'plain text'
          ? []
          : ['--tls-cert-file', secret.certFile, '--tls-key-file', secret.keyFile]),
        ...(security === 'mutual TLS'
          ? ['--tls-client-ca-file', secret.clientCaFile, '--auth-certificates=cn']
          : []),
      ]);
      stack.defer(async () => void (await broker.end('SIGKILL')));
      broker.signal('SIGSTOP');

      const port = Number(broker.grpc.split(':').at(-1));
      const tls = {
        ca: authority.cert,
        ALPNProtocols: ['h2'],
        host: '127.0.0.1',
        ...authority.issue('agent'),
      };
      const clients: { socket: Socket; http2: ClientHttp2Session }[] = [];
      /** The clients, in the order of the broker's first responses. */
      const greeted: number[] = [];
      for (let index = 0; index < CLIENTS; index++) {
        const socket = connectTcp(port, '127.0.0.1').on('error', () => {});
        await once(socket, 'connect');
        const secure = security === 'plain text' ? undefined : connectTls({ ...tls, socket });
        const http2 = connectHttp2('http://localhost', { createConnection: () => secure ?? socket });
        stack.defer(() => http2.destroy());
        http2.on('error', () => {});
        if (secure) secure.once('secureConnect', () => greeted.push(index));
        else http2.once('remoteSettings', () => greeted.push(index));
        clients.push({ socket, http2 });
      }
      return { broker, clients, greeted };
    }

    test('all get a session, the newest first, although others leave while they wait', async () => {
      await using stack = new AsyncDisposableStack();
      const { broker, clients, greeted } = await burst(stack);
      const staying = clients.filter((_, index) => index % 3 !== 1);
      const refusals = staying.map(({ http2 }) => publishInSession(http2));
      for (const [index, { socket }] of clients.entries()) {
        if (index % 6 === 1) socket.destroy();
        if (index % 6 === 4) socket.resetAndDestroy();
      }
      broker.signal('SIGCONT');
      expect(await Promise.all(refusals)).toEqual(staying.map(() => []));
      expect(greeted.slice(0, staying.length / 2)).toContain(CLIENTS - 1);
    });

    test('the broker stops in order while they wait', async () => {
      await using stack = new AsyncDisposableStack();
      const { broker } = await burst(stack);
      broker.signal('SIGTERM');
      expect(await broker.end('SIGCONT')).toMatchObject({ code: 0 });
    });
  },
);

/** Opens a session, publishes a task in its second frame, and returns the refusals of the acknowledgement. */
async function publishInSession(http2: ClientHttp2Session): Promise<unknown> {
  const path = `/${Broker.typeName}/${Broker.method.connect.name}`;
  const call = http2.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
  for (const frame of [{ hello: { incarnation: 1 } }, { publish: [{ batch: 1n, tasks: [{ to: 'clerk' }] }] }])
    call.write(grpcMessage(toBinary(ClientFrameSchema, create(ClientFrameSchema, frame))));
  let bytes = Buffer.alloc(0);
  for await (const chunk of call) {
    bytes = Buffer.concat([bytes, chunk]);
    while (bytes.length >= PREFIX_BYTES && bytes.length >= PREFIX_BYTES + bytes.readUInt32BE(1)) {
      const end = PREFIX_BYTES + bytes.readUInt32BE(1);
      const [ack] = fromBinary(ServerFrameSchema, bytes.subarray(PREFIX_BYTES, end)).publishAck;
      if (ack) return ack.refused;
      bytes = bytes.subarray(end);
    }
  }
  throw new Error('the session has ended without an acknowledgement');
}
