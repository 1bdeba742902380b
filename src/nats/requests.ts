import type { JetStreamManager, MsgRequest, NatsConnection, StoredMsg, StreamInfo } from 'nats';
import { headers } from 'nats';
import { API, apiCode, fromNatsError } from './errors.ts';

/** The stream with this name, or `undefined`. Rejects with the errors of {@link fromNatsError}. */
export async function findStream(jsm: JetStreamManager, name: string): Promise<StreamInfo | undefined> {
  try {
    return await jsm.streams.info(name);
  } catch (error) {
    if (apiCode(error) === API.noStream) return undefined;
    throw fromNatsError(error, `looking up the stream ${name}`);
  }
}

/** A message from the leader of a stream, or `undefined`. Rejects with the error of NATS. */
export async function findMessage(
  jsm: JetStreamManager,
  stream: string,
  request: MsgRequest,
): Promise<StoredMsg | undefined> {
  try {
    return await jsm.streams.getMessage(stream, request);
  } catch (error) {
    if (apiCode(error) === API.noMessage) return undefined;
    throw error;
  }
}

/**
 * Checks that the user may publish to a subject, with a request that JetStream rejects.
 *
 * @throws HubError `permission`. Other errors are ignored, because they may be temporary.
 */
export async function checkMayPublish(
  nats: NatsConnection,
  subject: string,
  { action, timeout, body }: { readonly action: string; readonly timeout: number; readonly body?: string },
): Promise<void> {
  const wrongStream = headers();
  wrongStream.set('Nats-Expected-Stream', 'none');
  try {
    await nats.request(subject, body, { headers: wrongStream, timeout });
  } catch (error) {
    const fault = fromNatsError(error, `${action} ${subject}`);
    if (fault.code === 'permission') throw fault;
  }
}
