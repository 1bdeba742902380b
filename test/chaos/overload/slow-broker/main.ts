/**
 * The command line, with a broker that is slow on any machine: each frame of a client blocks the event loop. So a few agents
 * cause iterations as long as thousands would, and the test needs little CPU.
 */
import { ClientFrameReader } from '../../../../src/wire/native/frames/client-frame.ts';

const FRAME_MS = 4;

const neverNotified = new Int32Array(new SharedArrayBuffer(4));
const read = Reflect.get(ClientFrameReader.prototype, 'read');
ClientFrameReader.prototype.read = function (bytes, visitor): void {
  Atomics.wait(neverNotified, 0, 0, FRAME_MS);
  read.call(this, bytes, visitor);
};
await import('../../../../src/cli/main.ts');
