"""Writes one method for each call of the API."""

import re
import textwrap
from dataclasses import dataclass
from typing import Any

from records import NAMES, Field, Reader, Syntax, described, reference, wrapped

# The classes of the clients, with their calls: the name of each method, and the operation in the OpenAPI document.
PARTS = {
    "Locks": "acquire=acquire_locks heartbeat=heartbeat_lock release=release_lock downgrade=downgrade_lock validate=validate_lock "
    "get=get_lock find=query_locks follow=follow_locks force_release=force_release_lock facets=find_lock_facets "
    "chain=get_lock_chain",
    "LockHistory": "find=query_lock_history",
    "Sessions": "create=create_session heartbeat=heartbeat_session end=end_session find=query_sessions",
    "Rules": "create=create_rule get=get_rule update=update_rule reset=reset_rule delete=delete_rule find=query_rules "
    "explain=explain_limits "
    "check=check_limits facets=find_rule_facets",
    "Overrides": "create=create_override get=get_override update=update_override delete=delete_override find=query_overrides",
    "Counters": "increment=increment_counter decrement=decrement_counter set=set_counter get=get_counter find=query_counters "
    "facets=find_counter_facets",
    "Holds": "heartbeat=heartbeat_hold release=release_hold find=query_holds",
    "Buckets": "find=query_buckets",
    "Queues": "create=create_queue find=query_queues facets=find_queue_facets what_if=what_if",
    "Queue": "get=get_queue patch=patch_queue update=update_queue delete=delete_queue isolate=isolate_queue activity=get_activity "
    "pause=pause_queue drain=drain_queue resume=resume_queue taint=taint_channels taints=get_query_taints purge=purge_queue "
    "enqueue=enqueue_item enqueue_batch=enqueue_items dequeue=dequeue_items settle=settle_items ack=ack_item ack_batch=ack_items "
    "nack=nack_item release=release_item extend=extend_item get_item=get_item explain_item=explain_item cancel_item=cancel_item "
    "find=query_items follow=follow_items cancel=cancel_items reschedule=reschedule_items "
    "resolve_sources=resolve_sources "
    "change_items=change_items facets=find_item_facets consumers=query_consumers when=estimate_start when_batch=estimate_starts "
    "item_chain=get_item_chain stats=get_queue_stats get_operation=get_bulk_operation",
    "Channels": "prepare=prepare_channel get=get_channel explain=explain_channel patch_metadata=patch_channel_metadata "
    "delete=delete_channel find=query_channels facets=find_channel_facets",
    "DeadLetters": "find=query_dead_letters redrive=redrive_dead_letters correct=correct_dead_letter purge=purge_dead_letters "
    "facets=find_dead_letter_facets",
    "FinishedItems": "get=get_finished_item find=query_finished_items rerun=rerun_item",
    "Jobs": "get=get_job find=query_jobs logs=get_job_logs",
    "ItemGroups": "create=create_item_group seal=seal_item_group get=get_item_group results=get_item_group_results "
    "find=query_item_groups cancel=cancel_item_group retry=retry_item_group delete=delete_item_group",
    "Maps": "enqueue=enqueue_map get=get_map",
    "Apps": "apply=apply_declaration list=list_apps declaration=get_declaration reset=reset_app delete=delete_app",
    "RegisteredWorkers": "register=register_worker unregister=unregister_worker list=list_workers",
    "History": "find=query_history count=count_history",
    "Schedules": "set=set_schedule delete=delete_schedule run=run_schedule pause=pause_schedule resume=resume_schedule "
    "find=query_schedules",
    "Overview": "get=get_overview changes=query_changes deadlocks=list_deadlocks",
    "Access": "list=list_access can=can create_identity=create_identity update_identity=update_identity "
    "delete_identity=delete_identity create_token=create_token put_issuer=put_issuer delete_issuer=delete_issuer "
    "put_provider=put_provider delete_provider=delete_provider list_providers=list_providers begin_login=begin_login "
    "finish_login=finish_login log_out=log_out",
    "Cluster": "get=get_cluster remove_node=remove_node transfer_leader=transfer_leader "
    "restart_group=restart_group scrub_status=get_scrub start_scrub=start_scrub",
    "Spaces": "create=create_space get=get_space list=list_spaces patch=patch_space isolate=isolate_space erase=erase_value "
    "delete=delete_space",
    "Partitions": "get=get_partitions set=set_partitions isolate=isolate_value rejoin=rejoin_value top=get_top_values",
}
# What an object of such a class is about. Its calls do not ask for this again.
SCOPES = {"Overrides": 1, "Queue": 1, "Channels": 1, "DeadLetters": 1, "FinishedItems": 1, "Jobs": 1, "Maps": 1, "History": 1, "Schedules": 1}

# What the Python client can create or change with one call.
ENSURED = {"Queues": "queue", "Rules": "rule"}

# The answer of calls that add an item. It can wait for the result.
ADDED = "EnqueueReply"

# Calls that are not written here, with the reason.
OMITTED = {
    "livez": "for those who watch processes, such as Kubernetes",
    "readyz": "for those who watch processes, such as Kubernetes",
    "forward_auth": "for proxies; clients have `check`",
    "backup_cluster": "`willow backup create` also checks the file",
    "list_backups": "for operators: `willow cluster backup list`",
    "download_backup": "`willow cluster backup fetch` also checks the file",
    "verify_backup": "for operators: `willow cluster backup verify`",
    "parse_query": "the clients do this themselves",
    "restore_space": "`willow cluster restore` uploads the file, and shows the progress",
    "get_item_result": "`result` waits in parts, and returns what the work has returned",
    "watch_deliveries": "workers do this themselves",
    "send_calls": "the clients use it by themselves for calls that are ready at the same moment",
    "cancel_request": "a method of the client itself, because it depends on who made the request",
}


@dataclass
class Call:
    name: str
    about: str
    operation: str
    """Method and path."""
    kind: str
    """How to send it: read, repeatable, change, grant, find or follow."""
    arguments: list[Field]
    """The parts of the path."""
    parameters: list[Field]
    has_revision: bool
    request: str
    """The type of the body, or nothing."""
    must_have_request: bool
    reply: str
    """The type of the answer, or of one result of a query. Nothing if the answer is empty."""
    fields: list[Field]
    """What the body can have. What it must have comes first."""


def read_parts(document: dict[str, Any], syntax: Syntax) -> dict[str, list[Call]]:
    """Returns the calls of each class."""
    operations = {}
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            operations[operation["operationId"]] = (f"{method.upper()} {path}", operation)
    schemas = document["components"]["schemas"]
    parts: dict[str, list[Call]] = {}
    for part, calls in PARTS.items():
        parts[part] = []
        for name, operation in (call.split("=") for call in calls.split()):
            parts[part].append(read_call(name, *operations.pop(operation), schemas, syntax, SCOPES.get(part, 0)))
    if operations.keys() != OMITTED.keys():
        raise SystemExit(
            f"add these calls to PARTS or to OMITTED in clients/generate/calls.py: {operations.keys() ^ OMITTED.keys()}"
        )
    return parts


def read_call(name: str, operation: str, about: dict[str, Any], schemas: Any, syntax: Syntax, scope: int) -> Call:
    parameters = {parameter["name"]: parameter for parameter in about.get("parameters", [])}
    answer = next(answer for status, answer in about["responses"].items() if status.startswith("2"))
    media, content = next(iter(answer["content"].items()))
    reply = reference(content["schema"]) if "$ref" in content["schema"] else ""
    if reply.startswith("Page_"):
        kind = "find"
    elif media == "text/event-stream":
        kind = "follow"
    elif "x-willow-grants" in about:
        # It may be granted something, which the client gives back if the response is lost.
        kind = "grant"
    elif "Idempotency-Key" in parameters and "x-willow-repeatable" not in about:
        kind = "change"
    else:
        kind = "read" if "consistency" in parameters else "repeatable"
    reply = reply.rsplit("_", 1)[-1]
    body = about.get("requestBody", {}).get("content", {}).get("application/json", {}).get("schema", {})
    request = (
        reference(body if "$ref" in body else body["oneOf"][0] if "oneOf" in body else body["anyOf"][0]) if body else ""
    )
    own = [
        Field(key, described(parameter), syntax.names[parameter["schema"]["type"]], False)
        for key, parameter in parameters.items()
        if parameter["in"] == "query" and key not in ("consistency", "query", "timeout_ms")
    ]
    if kind in ("find", "follow"):
        request = ""
    return Call(
        name,
        described(about),
        operation,
        kind,
        [Field(argument, "", syntax.names["string"], True) for argument in re.findall(r"{(\w+)}", operation)[scope:]],
        own,
        "If-Match" in parameters,
        request,
        bool(schemas.get(request, {}).get("required")),
        "" if reply == "DoneReply" else NAMES.get(reply, reply),
        sorted(Reader(syntax).fields(schemas.get(request, {})), key=lambda field: not field.is_required),
    )


def about_part(name: str) -> str:
    words = re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()
    return f"The calls for {dict(Queue='one ', Overview='an ').get(name, '')}{words}."


def fields_in_words(fields: list[Field]) -> str:
    """Lists the fields of a request with their types, as editors and `help` show them. Each has one sentence."""
    lines = ["        Arguments:"]
    for field in fields:
        sentence = re.split(r"(?<=[.!?])\s", " ".join(field.about.split()), maxsplit=1)[0]
        about = f"{field.name} ({field.type}{', required' if field.is_required else ''}): {sentence}"
        lines.append(textwrap.fill(about, 118, initial_indent=" " * 12, subsequent_indent=" " * 16))
    return "\n".join(lines)


def python_doc(about: str, fields: list[Field]) -> str:
    text = wrapped(about, "        ").strip()
    if fields:
        text = f"{text}\n\n{fields_in_words(fields)}" if text else fields_in_words(fields).strip()
    return f'        """{text}' + ("\n        " if "\n" in text else "") + '"""\n'


def ensure(part: str, create: Call) -> str:
    """A method with the arguments of `create`, which can be called again and again."""
    about = (
        f"Creates the {ENSURED[part]}, or changes the settings that you give if it exists already. The others stay as they "
        "are. So a program can call this at each start. If it exists with other key values, the error is still "
        "`ALREADY_EXISTS`, because they never change."
    )
    if part == "Rules":
        about += (
            " It finds the rule by its name, otherwise by its key values and window. In the second case, it renames the rule and "
            "logs a warning. With `mode=\"shadow\"` and a new name, a shadow rule is added beside an enforced one."
        )
    return (
        f"    @both\n    async def ensure(self, **request: Unpack[t.{create.request}]) -> t.{create.reply}:\n"
        f"{python_doc(about, create.fields)}        return await ensure_{ENSURED[part]}(self._core, request)\n"
    )


def python(parts: dict[str, list[Call]], header: str) -> str:
    def method(call: Call, scope: str) -> str:
        arguments = [f"{argument.name}: str" for argument in call.arguments] + ["/"] * bool(call.arguments)
        given = "".join(f", {argument.name}" for argument in call.arguments)
        options = [f"{option.name}: {option.type} | None = None" for option in call.parameters]
        passed = "".join(f", {option.name}={text_of(option)}" for option in call.parameters)
        waits = "\n\nThe `result` of the answer waits for the end of the work." if call.reply == ADDED else ""
        about = python_doc(call.about + waits, call.fields)
        if call.kind in ("find", "follow"):
            results, query = ("Results", "str | t.Query") if call.kind == "find" else ("Events", "str")
            options = [f'query: {query} = ""', *["*"] * bool(options), *options]
            return (
                f"    def {call.name}(self, {', '.join(arguments + options)}) -> {results}[R, t.{call.reply}]:\n{about}"
                f'        return {results}(self, query, "{call.operation}"{scope}{given}{passed})\n'
            )
        if call.has_revision:
            options.append("if_revision: int | None = None")
            passed += ", if_revision=if_revision"
        if call.request:
            options.append(f"**request: Unpack[t.{call.request}]")
            passed = ", body=request" + passed
        elif options:
            options.insert(0, "*")
        result = f"t.{call.reply}" if call.reply else "None"
        sent = f'await self._core.{call.kind}("{call.operation}"{scope}{given}{passed})'
        return (
            f"    @{'adding' if call.reply == ADDED else 'both'}\n    async def {call.name}({', '.join(['self', *arguments, *options])}) -> {result}:\n{about}"
            f"        {'return ' if call.reply else ''}{sent}\n"
        )

    def text_of(option: Field) -> str:
        return f"flag({option.name})" if option.type == "bool" else option.name

    text = f'"""The calls of the API.\n\n{header}\n"""\n\n# mypy: disable-error-code="no-any-return"\n\nfrom __future__ import annotations\n\n'
    text += "from typing import Unpack\n\nfrom .. import types as t\nfrom .methods import Events, R, Results, SubClient, both, flag\n"
    text += "from .enqueued import adding\n"
    text += f"from .ensure import {', '.join(f'ensure_{thing}' for thing in ENSURED.values())}\n"
    for name, calls in parts.items():
        scope = ", *self._scope" if name in SCOPES else ""
        text += f'\n\nclass {name}(SubClient[R]):\n    """{about_part(name)}"""\n\n' + "\n".join(
            method(call, scope) + (f"\n{ensure(name, call)}" if name in ENSURED and call.name == "create" else "") for call in calls
        )
    return text


def camel(name: str) -> str:
    first, *rest = name.split("_")
    return first + "".join(word.capitalize() for word in rest)


def typescript(parts: dict[str, list[Call]], header: str) -> str:
    def method(call: Call, scope: str) -> str:
        arguments = [f"{argument.name}: string" for argument in call.arguments]
        given = ", ".join([*([scope] if scope else []), *(argument.name for argument in call.arguments)])
        about = f"  /**\n{wrapped(call.about, '   * ')}\n   */\n"
        own = "".join(f" {camel(option.name)}?: {option.type};" for option in call.parameters)
        if call.kind in ("find", "follow"):
            results, query = ("Results", "string | t.Query") if call.kind == "find" else ("Events", "string")
            arguments += [f'query: {query} = ""', f"options: CallOptions{own and f' & {{{own} }}'} = {{}}"]
            new = f'new {results}<t.{call.reply}>(this.core, query, "{call.operation}", [{given}], options)'
            return f"{about}  {camel(call.name)}({', '.join(arguments)}): {results}<t.{call.reply}> {{\n    return {new};\n  }}\n"
        if call.request:
            arguments.append(f"request: t.{call.request}" + ("" if call.must_have_request else " = {}"))
        own += " ifRevision?: number;" if call.has_revision else ""
        arguments.append(f"options: CallOptions{own and f' & {{{own} }}'} = {{}}")
        result = f"t.{call.reply}" if call.reply else "void"
        named = ", ".join(f"{option.name}: options.{camel(option.name)}" for option in call.parameters)
        options = f"options, {{ {named} }}" if named and call.kind == "repeatable" else "options"
        sent = f'this.core.{call.kind}("{call.operation}", [{given}], {"request" if call.request else "undefined"}, {options})'
        return f"{about}  {camel(call.name)}({', '.join(arguments)}): Promise<{result}> {{\n    return {sent};\n  }}\n"

    text = f'// The calls of the API.\n// {header}\n\nimport type * as t from "../common/types.js";\nimport type {{ CallOptions }} from "../transport/options.js";\nimport {{ Events, Results, SubClient }} from "./base.js";\n'
    for name, calls in parts.items():
        scope = "...this.scope" if name in SCOPES else ""
        text += (
            f"\n/** {about_part(name)} */\nexport class {name} extends SubClient {{\n"
            + "\n".join(method(call, scope) for call in calls)
            + "}\n"
        )
    return text
