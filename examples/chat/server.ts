/** The back end of the chat page in TypeScript, for a broker and an agent that run elsewhere: node server.ts */
import { join } from 'node:path';
import { serve } from '@hono/node-server';
import { serveStatic } from '@hono/node-server/serve-static';
import { Hono } from 'hono';
import { chatHandler } from '../../src/client/chat/index.ts';
import { connect } from '../../src/client/index.ts';

const chat = chatHandler(connect, {
  to: 'type:chat',
  parts: true,
  shorten: true,
  // A real back end returns the id of the user who has signed in, from the request's cookie or token.
  user: () => 'demo',
});

const api = new Hono();
api.all('/api/chat/*', (context) => chat(context.req.raw));
api.use(serveStatic({ root: join(import.meta.dirname, 'page/dist') }));

serve({ fetch: api.fetch, hostname: '127.0.0.1', port: Number(process.env['PORT'] ?? 0) }, ({ port }) => {
  console.log(`Chat at http://127.0.0.1:${port}`);
});
