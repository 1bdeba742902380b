import { Scanner } from '../../codec/scanner.ts';
import { payloadRefIn } from './payload-ref.ts';
import { TaskField } from './task-scan.ts';

/** Finds the fields of a serialized task that matter for its result. A single object is reused for all tasks. */
export class ResultFieldsScan {
  idStart = 0;
  idEnd = 0;
  typeStart = 0;
  typeEnd = 0;
  requesterStart = 0;
  requesterEnd = 0;
  contextStart = 0;
  contextEnd = 0;
  /** Whether the result is to be kept. */
  keepResult = false;
  retain = false;
  hasHeaders = false;
  payloadBytes = 0;
  private readonly scanner = new Scanner();

  /** Reads the task in `bytes[start, end)`, which was checked when it was accepted. */
  read(bytes: Uint8Array, start: number, end: number): void {
    const { scanner } = this;
    this.idStart = this.idEnd = 0;
    this.typeStart = this.typeEnd = 0;
    this.requesterStart = this.requesterEnd = 0;
    this.contextStart = this.contextEnd = 0;
    this.keepResult = this.retain = this.hasHeaders = false;
    this.payloadBytes = 0;
    scanner.open(bytes, start, end);
    while (scanner.next()) {
      switch (scanner.field) {
        case TaskField.id:
          this.idStart = scanner.start;
          this.idEnd = scanner.stop;
          break;
        case TaskField.type:
          this.typeStart = scanner.start;
          this.typeEnd = scanner.stop;
          break;
        case TaskField.requester:
          this.requesterStart = scanner.start;
          this.requesterEnd = scanner.stop;
          break;
        case TaskField.context:
          this.contextStart = scanner.start;
          this.contextEnd = scanner.stop;
          break;
        case TaskField.keepResult:
          this.keepResult = scanner.value !== 0;
          break;
        case TaskField.retain:
          this.retain = scanner.value !== 0;
          break;
        case TaskField.headers:
          this.hasHeaders = true;
          break;
        case TaskField.payload:
          this.payloadBytes = scanner.stop - scanner.start;
          break;
        case TaskField.payloadRef:
          this.payloadBytes = Number(payloadRefIn(bytes, start, end)?.size ?? this.payloadBytes);
          break;
        default:
      }
    }
  }
}
