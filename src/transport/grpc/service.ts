import type { DescService } from '@bufbuild/protobuf';
import type { Handler } from './call.ts';
import type { RequestOf, ResponseOf } from '../../wire/native/service.ts';

/** The handlers of a service. The methods in `Raw` get and return bytes. */
export type Implementation<Service extends DescService, Raw extends keyof Service['method'] = never> = {
  [Name in keyof Service['method']]: Handler<RequestOf<Service, Name, Raw>, ResponseOf<Service, Name, Raw>>;
};
