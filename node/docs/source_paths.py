"""An mdBook preprocessor that replaces each link to a file outside the book with the file's path.

Such links work in the repository, but the built book does not contain their targets.
"""

import json
import posixpath
import re
import sys
from typing import Any

BOOK = "node/docs/"
PARENT_LINK = re.compile(r"\[((?:`[^`\n]*`|[^\[\]`])+)\]\((\.\.[^)#]*)[^)]*\)")


def replace(link: re.Match[str], page: str) -> str:
    label, target = link.groups()
    path = posixpath.normpath(posixpath.join(BOOK, posixpath.dirname(page), target))
    if path.startswith(BOOK):
        return link[0]
    is_file_name = f"/{path}".endswith("/" + label.strip("`/"))
    return f"`{path}`" if is_file_name else f"{label} (`{path}`)"


def rewrite(item: dict[str, Any]) -> dict[str, Any]:
    if "content" in item:
        item["content"] = PARENT_LINK.sub(lambda it: replace(it, item["path"]), item["content"])
    return item


# mdBook first runs `source_paths.py supports RENDERER`, which only has to succeed.
if len(sys.argv) == 1:
    _context, book = json.load(sys.stdin, object_hook=rewrite)
    json.dump(book, sys.stdout)
