version: v2
modules:
  - path: proto
lint:
  use:
    - STANDARD
  except:
    # The services are agenthub.v1.Broker and agenthub.v1.Admin; a session is a stream of frames.
    - SERVICE_SUFFIX
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
  ignore:
    # Agents in the field speak these: their packages and their names are fixed.
    - proto/compat
    - proto/eventbus
breaking:
  use:
    - FILE
    - FIELD_NO_DELETE_UNLESS_NUMBER_RESERVED
  except:
    - FIELD_NO_DELETE
