import { createSocket, type Socket } from 'node:dgram';
import { createServer } from 'node:net';

/**
 * Above 10080, the highest port that `fetch` and browsers refuse. Below the range of ephemeral ports, so that no outgoing
 * connection takes the port of a restarting server.
 */
const PORTS = { first: 10_088, last: 32_000, apart: 8 };
const BLOCKS = (PORTS.last - PORTS.first) / PORTS.apart;

/**
 * Reserves a free TCP port, and the seven after it, until this process ends. No other test process gets these ports, even
 * while nothing listens on them.
 */
export async function freePort(): Promise<number> {
  return freePortFrom(PORTS.first + PORTS.apart * Math.floor(Math.random() * BLOCKS));
}

/** Like {@link freePort}, but tries `first` before the ports above it. */
export async function freePortFrom(first: number): Promise<number> {
  for (let tried = 0, port = first; tried < BLOCKS; tried++) {
    const lock = await lockOn(port);
    if (lock !== undefined && (await canListen(port))) return port;
    lock?.close();
    port = port + PORTS.apart < PORTS.last ? port + PORTS.apart : PORTS.first;
  }
  throw new Error(`all ports from ${PORTS.first} to ${PORTS.last} are in use or reserved`);
}

/** The UDP port with the same number serves as the lock, because the system releases it even if the process is killed. */
function lockOn(port: number): Promise<Socket | undefined> {
  const socket = createSocket('udp4').unref();
  return new Promise((resolve) => {
    socket.once('error', () => socket.close(() => resolve(undefined)));
    socket.bind(port, '127.0.0.1', () => resolve(socket));
  });
}

function canListen(port: number): Promise<boolean> {
  const server = createServer();
  return new Promise((resolve) => {
    server.once('error', () => resolve(false));
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)));
  });
}
