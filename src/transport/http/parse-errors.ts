import type { ServerResponse } from 'node:http';
import { STATUS_CODES } from 'node:http';
import type { Duplex } from 'node:stream';

/** Leaves 16 KiB beside the largest accepted token. */
export const MAX_HEADER_BYTES = 48 * 1024;

const STATUSES: Readonly<Record<string, number>> = {
  HPE_HEADER_OVERFLOW: 431,
  HPE_CHUNK_EXTENSIONS_OVERFLOW: 413,
  ERR_HTTP_REQUEST_TIMEOUT: 408,
};

const TOO_LARGE = JSON.stringify({
  title: STATUS_CODES[431],
  status: 431,
  code: 'invalid',
  detail: `the URL and the headers have more than ${MAX_HEADER_BYTES} bytes; if the token is that large, let its issuer include fewer groups`,
});

/** Answers a request that can't be parsed like Node's default listener for `clientError`, whose 431 has no body. */
export function refuseUnparsed(
  { code = '' }: NodeJS.ErrnoException,
  socket: Duplex & { readonly _httpMessage?: ServerResponse | null },
): void {
  // A response must not be written into the body of an earlier one.
  if (socket.writable && !socket._httpMessage?.headersSent) {
    const status = STATUSES[code] ?? 400;
    const rest =
      status === 431
        ? `Content-Type: application/problem+json\r\nContent-Length: ${TOO_LARGE.length}\r\n\r\n${TOO_LARGE}`
        : '\r\n';
    socket.write(`HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nConnection: close\r\n${rest}`);
  }
  socket.destroy();
}
