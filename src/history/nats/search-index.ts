import { fromBinary, toBinary } from '@bufbuild/protobuf';
import type { Clock } from '../../std/clock.ts';
import type { SearchTasksRequest, SearchTasksResponse } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import { SearchTasksRequestSchema, SearchTasksResponseSchema } from '../../wire/gen/agenthub/v1/broker_pb.ts';
import type { TaskRecord } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import { TaskRecordSchema } from '../../wire/gen/agenthub/v1/stream_pb.ts';
import type { CostPart, CostQuery } from '../cost-query.ts';
import type { SearchIndex } from '../history.ts';
import { askOne, unavailable } from './exchange.ts';
import type { Query } from './queries.ts';
import type { HistoryStreams } from './streams.ts';
import type { SummaryWriterOptions } from './summary-writer.ts';
import { SummaryWriter } from './summary-writer.ts';

/** How long a query waits for this broker's summaries to reach the stream, in milliseconds. */
const FLUSH_MS = 1000;
/** How long an erasure or a sum waits for that, in milliseconds. */
const ERASURE_FLUSH_MS = 3000;

/** A broker's side of the cluster's search index: summaries go to a stream, and queries to the indexer. */
export class NatsSearchIndex implements SearchIndex {
  private readonly streams: HistoryStreams;
  private readonly clock: Clock;
  private readonly writer: SummaryWriter;

  constructor(options: SummaryWriterOptions) {
    this.streams = options.streams;
    this.clock = options.clock;
    this.writer = new SummaryWriter(options);
  }

  admit(mailbox: string, bytes: number): boolean {
    return this.writer.admit(mailbox, bytes);
  }

  add(batch: Uint8Array): void {
    this.writer.add(batch);
  }

  skip(_count: number, sinceMs: number, untilMs: number): void {
    this.writer.skip({ sinceMs, untilMs });
  }

  async get(mailbox: string, id: string): Promise<TaskRecord | undefined> {
    const response = await this.ask({ method: 'get', mailbox, id });
    return response.length === 0 ? undefined : fromBinary(TaskRecordSchema, response);
  }

  async search(namespace: string, request: SearchTasksRequest): Promise<SearchTasksResponse> {
    const encoded = Buffer.from(toBinary(SearchTasksRequestSchema, request)).toString('base64');
    const response = await this.ask({ method: 'search', namespace, request: encoded });
    return fromBinary(SearchTasksResponseSchema, response);
  }

  async sumCost(query: CostQuery): Promise<CostPart> {
    // A search can do without the summaries that this broker still has, but a sum would be too low.
    await this.flush();
    return JSON.parse((await this.ask({ method: 'sumCost', query })).toString()) as CostPart;
  }

  /** Resolves when the summaries so far are in the stream. @throws HubError `unavailable`. */
  async flush(): Promise<void> {
    if (!(await this.writer.flush(ERASURE_FLUSH_MS)))
      throw unavailable('summaries for the search index wait for NATS');
  }

  /** Sends the remaining summaries. */
  close(): Promise<void> {
    return this.writer.close();
  }

  private async ask(query: Query): Promise<Buffer> {
    const { streams, clock, writer } = this;
    await writer.flush(FLUSH_MS);
    const nats = await streams.use('asking the indexer', (open) => Promise.resolve(open.nats));
    const { names } = streams;
    const { body, erases } = await askOne({ nats, names, clock }, names.queries, query);
    if (erases) return body;
    throw unavailable('the indexer is too old to take part in erasures; run the version of the brokers');
  }
}
