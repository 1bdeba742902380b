/** Writes a report, and stores it after an approval. */
import type { Sql } from 'postgres';
import { z } from 'zod';
import type { Hub, Worker } from '../../src/client/index.ts';
import { report } from './contract.ts';

export function writeReports(hub: Hub, sql: Sql): Promise<Worker> {
  return hub.work(report, async ({ value: { topic } }, { step, ask, emit, progress }) => {
    const body = await step('draft', async () => {
      const text = `All about ${topic}.`;
      progress(50, 'drafting');
      await emit(text);
      return text;
    });
    const approved = await ask(`Publish this? ${body}`, { answer: z.boolean(), answerers: ['requester'] });
    if (approved)
      await step('save', async ({ idempotencyKey }) => {
        await sql`insert into reports values (${idempotencyKey}, ${body}) on conflict do nothing`;
      });
    return { published: approved };
  });
}
