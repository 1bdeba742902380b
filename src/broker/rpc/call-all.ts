import type { BrokerResponse, BrokerRpc } from './broker-rpc.ts';
import { promised } from '../../std/done.ts';

const TIMEOUT_MS = 2000;

/** Calls every live broker, and waits at most `timeoutMs` for each. */
export function callAll<Request, Response>(
  rpc: BrokerRpc<Request, Response>,
  request: Request,
  timeoutMs = TIMEOUT_MS,
): Promise<readonly BrokerResponse<Response>[]> {
  return promised((done) => rpc.callEach(request, timeoutMs, (responses) => done(undefined, responses)));
}
