// The entry point of the worker thread that owns the database. It loads no generated code, so that it starts quickly.
import { parentPort, workerData } from 'node:worker_threads';
import { toHubError } from '../../std/errors.ts';
import { systemClock } from '../../std/system.ts';
import type { FromThread, ToThread } from './messages.ts';
import { StoreService } from './service.ts';
import type { StoreSettings } from './store.ts';

const port = parentPort!;
const service = new StoreService({
  ...(workerData as StoreSettings),
  clock: systemClock,
  logger: {
    warn: (fields, message) => send({ kind: 'log', level: 'warn', fields, message }),
    error: (fields, message) => send({ kind: 'log', level: 'error', fields, message }),
  },
});
port.on('message', (call: ToThread) => void serve(call));

async function serve({ id, method, args }: ToThread): Promise<void> {
  try {
    const value: unknown = await Reflect.apply(service[method].bind(service), undefined, args);
    send({ kind: 'result', id, value });
  } catch (error) {
    const { code, message } = toHubError(error);
    send({ kind: 'error', id, code, message });
  }
}

function send(message: FromThread): void {
  port.postMessage(message);
}
