import { describeGroup } from './describe-group.ts';

describeGroup(import.meta.filename);
