"""Cooperates with OpenTelemetry if the program has imported it. The client never imports it first."""

from __future__ import annotations

import contextlib
import sys

from ..runtime import Request


def traceparent() -> str:
    """Returns the W3C header for the current span, or an empty string."""
    # The attribute is missing while another thread is still importing the module.
    current_span = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    if current_span is None or not (span := current_span().get_span_context()).is_valid:
        return ""
    return f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}"


def instrumentation_for(request: Request) -> contextlib.AbstractContextManager[object]:
    """Keeps an instrumented httpx from starting a span, unless the request is traced."""
    suppress = getattr(sys.modules.get("opentelemetry.instrumentation.utils"), "suppress_instrumentation", None)
    return contextlib.nullcontext() if request.is_traced or suppress is None else suppress()
