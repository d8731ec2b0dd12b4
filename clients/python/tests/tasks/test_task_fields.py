"""What one version of a task makes of the jobs of another. None of this needs a server."""

import os
import subprocess
import sys
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any, Literal
from uuid import UUID, uuid4

import pytest
from pydantic import BaseModel, Field, JsonValue, RootModel, create_model
from test_task_wire import echo

from willow_client.tasks import App, InvalidInputError, Task
from willow_client.tasks._job import Attempt
from willow_client.tasks._signature import UnknownFieldError


class Page(BaseModel, extra="forbid"):
    text: str
    lang: str = "en"


class Document(BaseModel):
    kind: Literal["document"] = "document"
    id: UUID = Field(default_factory=uuid4)
    pages: list[Page] = []
    meta: dict[str, JsonValue] = {}
    page_size: int = Field(default=10, alias="pageSize")


class Tree(BaseModel):
    children: list["Tree"] = []


@dataclass
class Options:
    copies: int
    duplex: bool = False


def sent(task: Task[..., Any], *args: object, **kwargs: object) -> tuple[Any, list[str] | None]:
    item = task._new_job(args, kwargs).item
    return item["data"], item["declared"].get("fields")


def received(task: Task[..., Any], data: object, fields: list[str] | None, *other_fields: str) -> tuple[Any, ...]:
    return task._signature.receive(Attempt(data=data, fields=fields, other_fields=other_fields)).args


def declared(hint: object, **settings: Any) -> Any:
    return App().task(**settings)(echo(hint)).app.declaration()["tasks"][0]


def test_declared_fields() -> None:
    fields = ["id", "kind", "meta", "old", "pageSize", "page_size", "pages", "pages.lang", "pages.text"]
    assert declared(Document, ignore_fields="old")["fields"] == fields
    assert declared(Tree)["fields"] == [".".join(["children"] * depth) for depth in range(1, 5)]
    assert declared(tuple[Page | None, ...])["fields"] == ["value", "value.lang", "value.text"]
    assert "fields" not in declared(RootModel[dict[str, int]])
    wide: Any = {f"field{number}": Page for number in range(100)}
    fields = declared(create_model("Wide", **wide))["fields"]
    assert len(fields) == 256 and wide.keys() <= set(fields)


def test_only_what_was_passed_is_sent() -> None:
    @App().task
    def render(document: Document, options: Options | None = None, draft: bool = False) -> None:
        print(document)

    document = Document(pages=[Page(text="a"), Page(text="b", lang="en")])
    pages = [{"text": "a"}, {"text": "b", "lang": "en"}]
    data = {"kind": "document", "id": str(document.id), "pages": pages}
    fields = ["document", "document.id", "document.pages", "document.pages.lang", "document.pages.text"]
    assert sent(render, document) == ({"document": data}, fields)
    assert sent(render, document, draft=False) == ({"document": data, "draft": False}, [*fields, "draft", "draft"])
    options = {"copies": 2, "duplex": False}
    assert sent(render, document, Options(2)) == (
        {"document": data, "options": options},
        [*fields, "options", "options.copies"],
    )
    document.meta["changed in place"] = 1
    assert sent(render, document)[0]["document"]["meta"] == {"changed in place": 1}


def test_a_field_of_another_version_is_never_dropped() -> None:
    task = App().task(ignore_fields="pages.font")(echo(Document))
    data = {"pages": [{"text": "a"}, {"text": "b", "dry_run": True}]}
    for fields, others in [(["pages", "pages.dry_run"], []), (None, ["unused", "pages.dry_run"])]:
        with pytest.raises(UnknownFieldError, match=r"the field `pages\.dry_run`"):
            received(task, data, fields, *others)
    # The producer says that it was only a default.
    assert received(task, data, ["pages", "pages.text", "wait#duration"])[0].pages[1] == Page(text="b")
    assert received(task, {"meta": {"a": {"b": 1}}}, ["meta", "meta.a", "meta.a.b"])[0].meta == {"a": {"b": 1}}
    for fields in (["pages", "pages.font", "pages.font.size"], None):
        data = {"pages": [{"text": "a", "font": {"size": 9}}]}
        assert received(task, data, fields, "pages.font")[0].pages == [Page(text="a")]


def test_waiting_jobs_survive_a_new_optional_parameter() -> None:
    @App().task
    def render(page: Page, draft: bool = False) -> None: ...

    old = {"text": "a"}
    assert received(render, old, ["text"]) == received(render, old, None, "text") == (Page(text="a"), False)
    assert received(render, {"page": old, "draft": True}, None) == (Page(text="a"), True)
    with pytest.raises(UnknownFieldError, match="`font`"):
        received(render, old | {"font": "serif"}, ["text", "font"])
    with pytest.raises(InvalidInputError, match="no parameter sheet"):
        received(render, {"sheet": old}, None)


def test_an_optional_value_can_be_absent_or_null() -> None:
    class Reminder(BaseModel):
        due: datetime | None

    @App().task
    def remind(note: str | None, reminder: Reminder, lang: str = "en") -> None: ...

    assert received(remind, {"reminder": {}, "lang": None}, ["reminder"]) == (None, Reminder(due=None), "en")
    with pytest.raises(InvalidInputError, match="lang"):
        received(remind, {"reminder": {}, "lang": None}, ["reminder", "lang"])


def test_the_schema_depends_only_on_types() -> None:
    def schema(hint: object, default: object, doc: str = "") -> str:
        field: Any = (hint, Field(default, description=doc))
        return str(declared(create_model("Input", __doc__=doc, size=field))["schema"])

    assert schema(int, 1) == schema(int, 2, "In pages.")
    assert len({schema(int, 1), schema(int, ...), schema(float, 1), schema(Literal[1, 2], 1), schema(Page, None)}) == 5


def test_a_declaration_is_the_same_in_each_process() -> None:
    code = "from test_task_fields import *; print(declared(list[Tree | Document | Options]))"
    environment = os.environ | {"PYTHONHASHSEED": "7"}
    printed = subprocess.check_output(
        [sys.executable, "-c", code], cwd=Path(__file__).parent, env=environment, text=True
    )
    assert printed.strip() == str(declared(list[Tree | Document | Options]))


def test_the_job_of_an_untyped_task_is_declared_without_a_list() -> None:
    @App().task
    def keep(value: RootModel[JsonValue]) -> None: ...

    assert sent(keep, RootModel[JsonValue]([1])) == ([1], None)
    assert sent(keep, RootModel[JsonValue]([{"a": 1}])) == ([{"a": 1}], None)
