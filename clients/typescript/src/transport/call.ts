// What the upper layers hand to the transport.

/** A request that can be sent any number of times. */
export interface Call {
  /** Method and path, as in the OpenAPI document. */
  operation: string;
  /** They replace the parts of the path in braces. */
  path: string[];
  body?: any;
  parameters?: Record<string, unknown>;
  /** The request id that the client has made. */
  key?: string;
  /** The caller chose the request id, and may retry the call from elsewhere. */
  hasOwnId?: boolean;
  ifRevision?: number;
  /** The call may be granted something, which must be given back if the response is lost. */
  isGrant?: boolean;
  /** A response was lost. A later refusal, such as that of a quota, does not say what became of the first attempt. */
  hasLostResponse?: boolean;
  /** Whether the response has no end. */
  isStream?: boolean;
  lastEventId?: string;
  /** Returns what the caller does not give back before the call has ended. */
  within?: () => string;
  signal?: AbortSignal;
}
