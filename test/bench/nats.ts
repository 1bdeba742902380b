import { freePort, NatsServer } from '../support/nats-server.ts';

/** Runs `use` with a new NATS server. `monitor` is the URL of its counters. `folder`: where it stores. */
export async function withNats<T>(
  use: (nats: NatsServer, monitor: string) => Promise<T>,
  folder?: string,
): Promise<T> {
  const port = await freePort();
  const nats = await NatsServer.start({ folder, more: `http: "127.0.0.1:${port}"` });
  try {
    return await use(nats, `http://127.0.0.1:${port}/varz`);
  } finally {
    await nats.remove();
  }
}
