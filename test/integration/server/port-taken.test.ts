import { mkdtempSync, rmSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, test } from '@jest/globals';
import { loadConfig } from '../../../src/config/load.ts';
import { startServer } from '../../../src/server/server.ts';
import { silent } from '../../../src/std/logger.ts';
import { freePort } from '../../support/network/ports.ts';

test.each(['grpc-port', 'http-port', 'http-private-port'])(
  'a broker whose %s is in use releases everything that it had opened',
  async (taken) => {
    const http = String(await freePort());
    const dir = mkdtempSync(join(tmpdir(), 'agenthub-port-'));
    const other = createServer();
    await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve));
    const port = String((other.address() as AddressInfo).port);
    const start = (flags: Record<string, string>) => {
      const all = { 'data-dir': dir, 'grpc-port': '0', 'http-port': http, ...flags };
      return startServer(loadConfig({ env: {}, flags: all }).config, silent);
    };
    try {
      await expect(start({ [taken]: port })).rejects.toMatchObject({ code: 'conflict' });
      await (await start({})).stop();
    } finally {
      other.close();
      rmSync(dir, { recursive: true, force: true });
    }
  },
);
