import type { Start } from '../compare/servers.ts';
import { agentHub, rabbitMq, redis } from '../compare/servers.ts';
import type { LoadOptions } from './typescript/system.ts';

/** The languages of the load programs. */
export type Language = 'Python' | 'TypeScript' | 'Go';

/** A row of the table: a system, with its clients in one language. */
export interface Contender {
  /** Such as `Go: RabbitMQ, quorum queue`. */
  readonly name: string;
  readonly language: Language;
  /** Rows with the same function share a server. */
  readonly start: Start;
  readonly client: Pick<LoadOptions, 'system' | 'queueType' | 'sdk'>;
}

/** The queues on Redis in each language. */
const ON_REDIS: Readonly<Record<Language, readonly string[]>> = {
  Python: ['taskiq', 'Celery'],
  TypeScript: ['BullMQ'],
  Go: [],
};

/** All rows of RabbitMQ share a server, because it takes long to start. */
const RABBITMQ = rabbitMq();

/** All contenders, in the order of the table. */
export const CONTENDERS: readonly Contender[] = (Object.keys(ON_REDIS) as Language[]).flatMap((language) => {
  const row = (name: string, start: Start, client: Contender['client']): Contender => ({
    name: `${language}: ${name}`,
    language,
    start,
    client,
  });
  return [
    row('AgentHub', agentHub(), { system: 'agenthub' }),
    ...(['classic', 'quorum'] as const).map((queueType) =>
      row(`RabbitMQ, ${queueType} queue`, RABBITMQ, { system: 'rabbitmq', queueType }),
    ),
    ...ON_REDIS[language].map((name) => row(name, redis(), { system: name.toLowerCase() })),
  ];
});
