import { readFile } from 'node:fs/promises';
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';

const FILES = new Map([
  ['/', { name: 'index.html', type: 'text/html' }],
  ['/page.js', { name: 'page.js', type: 'text/javascript' }],
  ['/style.css', { name: 'style.css', type: 'text/css' }],
]);

/**
 * The backend of the chat page. It serves the page, and turns a conversation into a task. The answer does not pass
 * through the backend: the page reads it from the broker, with a token for that one task.
 *
 * @param origin where the page is served
 * @param broker the base URL of the broker's HTTP API
 */
export function chatBackend(origin: string, broker: string): RequestListener {
  async function handle(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const file = FILES.get(request.url ?? '');
    if (file) {
      const content = await readFile(join(import.meta.dirname, 'public', file.name));
      response.setHeader('content-security-policy', `default-src 'self'; connect-src 'self' ${broker}`);
      return send(response, 200, file.type, content);
    }
    if (request.method !== 'POST' || request.url !== '/answers') {
      return send(response, 404, 'text/plain', 'Not found.');
    }
    // A real backend authenticates its user here.
    if (request.headers.origin !== origin)
      return send(response, 403, 'text/plain', `Open ${origin} to chat.`);
    send(response, 201, 'application/json', JSON.stringify(await startAnswer(broker, await text(request))));
  }
  return (request, response) => {
    handle(request, response).catch((error: Error) => send(response, 502, 'text/plain', error.message));
  };
}

/** Publishes a conversation. Returns the URL of the task, and a token with which the page can read and cancel it. */
async function startAnswer(broker: string, conversation: string): Promise<{ url: string; token: string }> {
  const tasks = `${broker}/v1/mailboxes/type:chat/tasks`;
  const { id } = await post<{ id: string }>(tasks, conversation);
  const url = `${tasks}/${encodeURIComponent(id)}`;
  const { token } = await post<{ token: string }>(`${url}/tokens?allow=cancel&ttl=1h`);
  return { url, token };
}

async function post<T>(url: string, json?: string): Promise<T> {
  const content = json === undefined ? {} : { body: json, headers: { 'content-type': 'application/json' } };
  const response = await fetch(url, { method: 'POST', ...content });
  if (response.ok) return (await response.json()) as T;
  const { detail } = (await response.json()) as { detail: string };
  throw new Error(`The broker refused the request: ${detail}`);
}

function send(response: ServerResponse, status: number, type: string, body: string | Buffer): void {
  response.writeHead(status, { 'content-type': `${type}; charset=utf-8` }).end(body);
}
