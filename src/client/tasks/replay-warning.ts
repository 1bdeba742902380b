/** Says that a run of a handler may differ from an earlier one. */
export interface ReplayWarning {
  /** `changed`, `keys`, `discarded`, `unrecorded`, `unstored`, `receive`, `late`, `diverged`, `early_return`, `unreached`, `converted`, `unawaited`, `orphaned`, `context` or `held`. Later releases may add kinds. */
  readonly kind: string;
  /** What has happened, and what to change. */
  readonly message: string;
}
