/** Drops the console output of files that pass, whose expected errors would look like failures. It must precede jest's reporter. */
export default class QuietReporter {
  onTestFileResult(_test, result) {
    if (!result.failureMessage) result.console = undefined;
  }
}
