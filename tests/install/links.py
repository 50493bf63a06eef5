"""links.py DIRECTORY: fails if a relative link of a shipped page leads to no shipped file.

It reads the pages with a CommonMark parser, so it also sees links that packing has overlooked.
"""

import sys
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import unquote, urlsplit

from markdown_it import MarkdownIt  # type: ignore[import-not-found]


def relative_links(page: Path) -> Iterator[str]:
    for block in MarkdownIt().enable("table").parse(page.read_text(encoding="utf-8")):
        for token in block.children or []:
            url = urlsplit(token.attrGet("href") or token.attrGet("src") or "")
            if url.path and not url.scheme:
                yield unquote(url.path)


def main() -> None:
    top = Path(sys.argv[1]).resolve()
    problems = []
    for required in ["README.md", "LICENSE", "docs/README.md", "docs/operate/emergency.md"]:
        if not (top / required).is_file():
            problems.append(f"{required} is not shipped")
    count = 0
    for page in sorted(top.rglob("*.md")):
        for link in relative_links(page):
            count += 1
            target = (page.parent / link).resolve()
            if not (target.is_relative_to(top) and target.exists()):
                problems.append(f"{page.relative_to(top)} links to {link}, which is not shipped")
    if problems:
        sys.exit("\n".join(problems))
    print(f"{count} links lead to shipped files")


if __name__ == "__main__":
    main()
