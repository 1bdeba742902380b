/** fast-check with a fixed seed, so that a property test has the same result on every run. `make nightly` tries other seeds. */
import fc from 'fast-check';

fc.configureGlobal({ seed: Number(process.env.PROPERTY_SEED ?? 1) });

export { default } from 'fast-check';
