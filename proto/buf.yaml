# `buf lint`, which .ci/run calls. Compatibility is tested by tests/proto/compat.rs.
version: v2
modules:
  - path: .
    # The APIs of guarded systems, whose names their owners chose.
    excludes: [foreign]
lint:
  use: [STANDARD, COMMENT_RPC, COMMENT_SERVICE]
  # A service's name is in the path of every call, so the released names stay.
  except: [SERVICE_SUFFIX]
  ignore_only:
    # Raft's calls share one envelope around the bytes of its own codec.
    RPC_REQUEST_RESPONSE_UNIQUE: [quorate/raft]
    RPC_REQUEST_STANDARD_NAME: [quorate/raft]
    RPC_RESPONSE_STANDARD_NAME: [quorate/raft]
