import type { JetStreamManager, StreamInfo } from 'nats';

/** All streams of a NATS server. */
export async function streamsOf(jsm: JetStreamManager): Promise<StreamInfo[]> {
  const all: StreamInfo[] = [];
  for await (const stream of jsm.streams.list()) all.push(stream);
  return all;
}

/** The bytes in all streams. */
export function storedBytes(streams: readonly StreamInfo[]): number {
  return streams.reduce((sum, { state }) => sum + state.bytes, 0);
}

/** The number of consumers of all streams. */
export function consumerCount(streams: readonly StreamInfo[]): number {
  return streams.reduce((sum, { state }) => sum + state.consumer_count, 0);
}
