import { identityMethod } from '../../../src/wire/native/service.ts';

/** The bare server's bidirectional stream. */
export const MOVE = identityMethod('/bench.Bare/Move', { requestStream: true, responseStream: true });

/** The bare server's unary call. */
export const CALL = identityMethod('/bench.Bare/Call', { requestStream: false, responseStream: false });

/** The first frame of the stream that receives the deliveries. */
export const WORKER = Buffer.from('W');
