import { randomUUID } from 'node:crypto';
import { request } from 'node:http';
import { text as readText } from 'node:stream/consumers';
import type { Interface } from '../load.ts';
import type { Requester } from './requester.ts';

interface Text {
  readonly text: string;
}

interface Artifact {
  readonly parts: readonly Text[];
}

interface A2aResponse {
  readonly task?: { readonly artifacts?: readonly Artifact[] };
  readonly artifactUpdate?: { readonly artifact: Artifact; readonly append?: boolean };
}

const JSON_BODY = { 'content-type': 'application/json' };

/** The requesters of the protocols that need no SDK, for the URL of a broker. */
export const OVER_HTTP: Partial<Record<Interface, (url: string) => Requester>> = {
  HTTP: http,
  A2A: a2a,
  MCP: mcp,
};

function http(url: string): Requester {
  const headers = { 'content-type': 'text/plain' };
  return {
    async request(to, text) {
      const body = await post(`${url}/v1/mailboxes/${to}/tasks?wait=30s`, headers, text);
      return (JSON.parse(body) as { result: Text }).result.text;
    },
    async stream(to, text) {
      const body = await post(
        `${url}/v1/mailboxes/${to}/tasks`,
        { ...headers, accept: 'text/event-stream' },
        text,
      );
      return joined(dataOf<Partial<Text>>(body));
    },
  };
}

function a2a(url: string): Requester {
  const call = (to: string, method: string, text: string): Promise<string> => {
    const message = { messageId: randomUUID(), role: 'ROLE_USER', parts: [{ text }] };
    return post(
      `${url}/a2a/${to}/message:${method}`,
      { ...JSON_BODY, 'a2a-version': '1.0' },
      JSON.stringify({ message }),
    );
  };
  return {
    async request(to, text) {
      const { task } = JSON.parse(await call(to, 'send', text)) as A2aResponse;
      return joined(task?.artifacts?.[0]?.parts);
    },
    async stream(to, text) {
      let answer = '';
      for (const { task, artifactUpdate: update } of dataOf<A2aResponse>(await call(to, 'stream', text))) {
        if (task) answer = joined(task.artifacts?.[0]?.parts);
        if (update) answer = (update.append ? answer : '') + joined(update.artifact.parts);
      }
      return answer;
    },
  };
}

function mcp(url: string): Requester {
  const headers = { ...JSON_BODY, accept: 'application/json, text/event-stream' };
  const call = async (name: string, input: unknown): Promise<string> => {
    const message = { jsonrpc: '2.0', id: 1, method: 'tools/call', params: { name, arguments: input } };
    const body = await post(`${url}/mcp`, headers, JSON.stringify(message));
    const [page, note] = dataOf<{ result: { content: readonly [Text, Text?] } }>(body)[0]!.result.content;
    const [next] = /\{.*\}/.exec(note?.text ?? '') ?? [];
    return next === undefined ? page.text : page.text + (await call('get_result', JSON.parse(next)));
  };
  const ask = (agent: string, task: string): Promise<string> => call('ask_agent', { agent, task });
  return { request: ask, stream: ask };
}

function post(url: string, headers: Readonly<Record<string, string>>, body: string): Promise<string> {
  return new Promise((resolve, reject) => {
    request(url, { method: 'POST', headers }, (response) => {
      readText(response).then((text) => {
        if (response.statusCode === 200) resolve(text);
        else reject(new Error(`${url} has answered ${response.statusCode}: ${text.slice(0, 200)}`));
      }, reject);
    })
      .on('error', reject)
      .end(body);
  });
}

/** The JSON of each server-sent event. */
function dataOf<Data>(events: string): Data[] {
  const lines = events.split('\n').filter((line) => line.startsWith('data:'));
  return lines.map((line) => JSON.parse(line.slice('data:'.length)) as Data);
}

function joined(parts: readonly Partial<Text>[] = []): string {
  return parts.map(({ text = '' }) => text).join('');
}
