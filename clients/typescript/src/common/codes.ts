// Tests errors for their codes. This is not in `errors.ts`, because all exports of that module are public.

import { RefusedError } from "./errors.js";
import type { ErrorCode } from "./types.js";

export function hasCode(error: unknown, ...codes: ErrorCode[]): error is RefusedError {
  return error instanceof RefusedError && codes.includes(error.code);
}
