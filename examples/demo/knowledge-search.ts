import { z } from 'zod';
import type { Hub, TaskContext, TypedTask, Worker } from '../../src/client/index.ts';
import type { Article } from './articles.ts';
import { findArticles } from './articles.ts';
import { delay, tokensOf } from './simulation.ts';

const input = z.object({
  query: z.string().min(1).max(2_000).describe('A question about delivery, returns, refunds or invoices'),
  limit: z.int().min(1).max(5).default(2).describe('The most articles to return'),
});

/** The simplest agent: it takes a query, reports its cost, and returns a result. */
export function startKnowledgeSearch(hub: Hub): Promise<Worker> {
  return hub.work({ capability: 'knowledge-search' }, search, {
    description: 'Finds the help center articles that match the keywords of a question.',
    tags: ['search', 'tool'],
    examples: ['{"query": "How do I return a damaged item?", "limit": 2}'],
    input,
    concurrency: 4,
  });
}

async function search(
  { value }: TypedTask<z.output<typeof input>>,
  { reportCost, signal }: TaskContext,
): Promise<Article[]> {
  await delay(250, 900, signal);
  const articles = findArticles(value.query).slice(0, value.limit);
  reportCost(tokensOf(value.query + JSON.stringify(articles)));
  return articles;
}
