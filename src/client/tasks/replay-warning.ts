/** Says that a run of a handler may differ from an earlier one. */
export interface ReplayWarning {
  /** `held`, `changed`, `late`, `input` or `unstored`. Other releases have further kinds. */
  readonly kind: string;
  /** What has happened, and what to change. */
  readonly message: string;
}
