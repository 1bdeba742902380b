import { identityMethod } from '../../../src/wire/native/service.ts';

/** The bare peer's stream: frames in both directions. */
export const MOVE = identityMethod('/bench.Bare/Move', { requestStream: true, responseStream: true });

/** The bare peer's call: one message in each direction. */
export const CALL = identityMethod('/bench.Bare/Call', { requestStream: false, responseStream: false });

/** The first frame of the stream that is to get the deliveries. */
export const WORKER = Buffer.from('W');
