import { expect, test } from '@jest/globals';
import { WINDOW_BYTES } from '../../../../src/transport/grpc/windows.ts';
import { EchoService } from '../../../support/network/echo-service.ts';

test('the private fields of grpc-js still enlarge the flow-control windows of streams and connections', async () => {
  await using echo = await EchoService.start({ maxConcurrentStreams: 7 });
  await echo.roundTrip();
  const { remoteSettings, state } = echo.client;
  expect(remoteSettings).toMatchObject({ initialWindowSize: WINDOW_BYTES, maxConcurrentStreams: 7 });
  expect(state.remoteWindowSize).toBeGreaterThan(WINDOW_BYTES / 2);
});
