import { once } from 'node:events';
import type { Socket } from 'node:net';
import { connect } from 'node:net';
import type { Delivery, Plan } from '../chats.ts';
import { Meter } from '../chats.ts';
import { Answer, MAILBOX } from '../tokens.ts';
import { NAMES } from './streams.ts';

const TEXT = /data: \{"text":"([^"]*)"/g;

/**
 * Requests the server-sent events of each stream. The returned function reads them to their last tokens.
 *
 * It scans the bytes of plain sockets, because the time of an HTTP client would count as delay of the server.
 */
export async function openReaders(port: number): Promise<(plan: Plan) => Promise<Delivery>> {
  const sockets: Socket[] = [];
  for (const name of NAMES) sockets.push(await requestEvents(port, name));
  return async (plan) => {
    const meter = new Meter(plan);
    await Promise.all(sockets.map((socket) => readAnswer(socket, new Answer(meter.record))));
    return meter.delivery();
  };
}

async function requestEvents(port: number, name: string): Promise<Socket> {
  const socket = connect(port, '127.0.0.1').setEncoding('latin1');
  const path = `/v1/mailboxes/${MAILBOX}/tasks/${name}/events`;
  socket.write(`GET ${path} HTTP/1.1\r\nHost: 127.0.0.1:${port}\r\nAccept: text/event-stream\r\n\r\n`);
  const [head] = (await once(socket, 'data')) as [string];
  if (!head.startsWith('HTTP/1.1 200')) throw new Error(`the request for ${name} was refused: ${head}`);
  return socket.pause();
}

/** A wrong token throws in the listener, which ends this process and so fails the run. */
function readAnswer(socket: Socket, answer: Answer): Promise<void> {
  return new Promise((resolve, reject) => {
    let rest = '';
    socket.resume().on('data', (data: string) => {
      const text = rest + data;
      let end = 0;
      for (let match = TEXT.exec(text); match !== null; match = TEXT.exec(text)) {
        answer.add(match[1]!);
        end = TEXT.lastIndex;
      }
      rest = text.slice(end);
      if (answer.isComplete) resolve();
    });
    socket.on('error', reject);
    socket.on('close', () => reject(new Error('a stream was cut off')));
  });
}
