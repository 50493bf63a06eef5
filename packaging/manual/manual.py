#!/usr/bin/env python3
"""Lists the files of the manual, or builds its site with the mdbook in PATH.

The manual consists of docs, examples, the README, and every file that their links lead to. The site
has the repository's layout, and takes its table of contents from docs/README.md. If
OXETCD_MANUAL_URL is set, the site is built for that address.
"""

import argparse
import os
import posixpath
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from urllib.parse import urlsplit

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
CONTENTS = "docs/README.md"
COMMANDS = "docs/reference/commands.md"
ERRORS = "docs/reference/errors.md"
V2_TITLE = "etcdctl for the v2 API"
V2_CHAPTER = "etcdctl-v2.md"
IMAGES = (".png", ".svg")

# Code is matched too, so that nothing in it is taken for a link.
LINK = re.compile(
    r"(?P<code>`+).+?(?P=code)|\]\((?P<target>[^\s):#]+)(?P<anchor>#[^\s)]*)?\)", re.DOTALL
)
# A reference from a configuration file to a page. xtask/src/dist/manual.rs has the same rule.
INSTALLED_PAGE = re.compile(r"(?:file:)?/usr/share/doc/oxetcd/(docs/[\w/-]+)\.md")


def read(file: str) -> str:
    return (ROOT / file).read_text(encoding="utf-8")


def resolve(page: str, target: str) -> str:
    return posixpath.normpath(posixpath.join(posixpath.dirname(page), target))


def links(page: str, text: str) -> Iterator[str]:
    """Yields the paths that the relative links of a text lead to."""
    for match in LINK.finditer(text):
        if match["target"]:
            yield resolve(page, match["target"])


def below(path: str, files: list[str]) -> list[str]:
    return [file for file in files if file == path or file.startswith(f"{path}/")]


def manual_files() -> list[str]:
    git = ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]
    listed = subprocess.check_output(git, cwd=ROOT, text=True).split("\0")
    # The site is published without hidden files.
    repository = [file for file in listed if (ROOT / file).is_file() and "/." not in f"/{file}"]
    pending = ["README.md", *below("docs", repository), *below("examples", repository)]
    found: set[str] = set()
    while pending:
        file = pending.pop()
        if file in found:
            continue
        found.add(file)
        if file.endswith(".md"):
            for path in links(file, read(file)):
                targets = below(path, repository)
                if not targets:
                    sys.exit(f"{file} links to {path}, which is hidden or not in the repository")
                pending += targets
    return sorted(found)


def chapter(path: str) -> str:
    """Returns the name of the Markdown file that stands for a file or directory on the site."""
    if (ROOT / path).is_dir():
        return f"{path}/index.md"
    if posixpath.basename(path) == "README.md":
        return path.removesuffix("README.md") + "index.md"
    return path if path.endswith(".md") else f"{path}.md"


def link_to(target: str, anchor: str, page: str) -> str:
    """Returns what LINK matches of a link on the page."""
    return f"]({posixpath.relpath(target, posixpath.dirname(page) or '.')}{anchor})"


def with_site_links(page: str) -> str:
    def rewrite(match: re.Match[str]) -> str:
        if not match["target"] or match["target"].endswith(IMAGES):
            return match[0]
        return link_to(chapter(resolve(page, match["target"])), match["anchor"] or "", page)

    return LINK.sub(rewrite, read(page))


def source_page(file: str, text: str) -> str:
    """Shows a file that is not Markdown. A browser would download most of them."""
    name = posixpath.basename(file)
    language = posixpath.splitext(name.removesuffix(".sample"))[1].lstrip(".") or "text"
    fence = "`" * max([3, *(len(run) + 1 for run in re.findall("`+", text))])
    download = f'<a href="{name}" download>Download</a>'
    return f"# `{file}`\n\n{download}\n\n{fence}{language}\n{text.rstrip()}\n{fence}\n"


def directory_page(directory: str, files: list[str]) -> str:
    lines = [f"# `{directory}`", ""]
    for file in below(directory, files):
        target = file if file.endswith(IMAGES) else chapter(file)
        name = posixpath.relpath(file, directory)
        lines.append(f"- [`{name}`]({posixpath.relpath(target, directory)})")
    return "\n".join(lines) + "\n"


def sections() -> dict[str, str]:
    """Returns the text of each section of docs/README.md by its title."""
    return {text.splitlines()[0]: text for text in read(CONTENTS).split("\n## ")[1:]}


def split_off_v2_help(chapters: dict[str, str]) -> None:
    """Gives the last section of the commands a page, as the search can only omit whole pages."""
    heading = f"\n## {V2_TITLE}\n"
    current, found, v2 = chapters[COMMANDS].partition(heading)
    if not found or "\n## " in v2:
        sys.exit(f'{COMMANDS} must end with the section "{V2_TITLE}"')
    target = posixpath.relpath(V2_CHAPTER, posixpath.dirname(COMMANDS))
    chapters[COMMANDS] = f"{current}{heading}\nSee [the help for `ETCDCTL_API=2`]({target}).\n"
    chapters[V2_CHAPTER] = f"# {V2_TITLE}\n" + v2.replace("\n### ", "\n## ")


def anchor_of(heading: str) -> str:
    return "#" + re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def split_errors(chapters: dict[str, str]) -> list[str]:
    """Gives each section of the errors a page, and returns those. A list of the errors remains."""
    listing, *parts = chapters[ERRORS].split("\n## ")
    pages: list[str] = []
    homes: dict[str, str] = {}
    for part in parts:
        title = part.splitlines()[0]
        page = f"{ERRORS.removesuffix('.md')}-{anchor_of(title)[1:]}.md"
        pages.append(page)
        chapters[page] = "# " + part.replace("\n### ", "\n## ")
        listing += f"\n## {title}\n\n"
        for error in re.findall(r"^### (.+)", part, re.MULTILINE):
            homes[anchor_of(error)] = page
            listing += f"- [{error}]({anchor_of(error)})\n"
    chapters[ERRORS] = listing

    def with_new_homes(page: str) -> str:
        def rewrite(match: re.Match[str]) -> str:
            if match["target"] and resolve(page, match["target"]) == ERRORS and match["anchor"]:
                return link_to(homes.get(match["anchor"], ERRORS), match["anchor"], page)
            return match[0]

        text = chapters[page]
        if page in (ERRORS, *pages):
            text = text.replace("](#", f"]({posixpath.basename(ERRORS)}#")
        return LINK.sub(rewrite, text)

    chapters.update({page: with_new_homes(page) for page in chapters})
    return pages


def summary(chapters: dict[str, str], error_pages: list[str]) -> str:
    """Returns mdBook's table of contents. What docs/README.md does not name comes last."""
    unlisted = dict(chapters)

    def entry(name: str) -> str:
        title = re.search(r"^# (.+)", unlisted.pop(name), re.MULTILINE)
        if not title:
            sys.exit(f"{name} has no title")
        return f"[{title[1]}]({name})"

    lines = [entry("index.md"), entry(chapter(CONTENTS))]
    for title, section in sections().items():
        lines.append(f"\n# {title}\n")
        for item in re.split(r"\n(?= *- )", section):
            indent = "  " if item.startswith(" ") else ""
            for name in map(chapter, links(CONTENTS, item)):
                if name in unlisted:
                    lines.append(f"{indent}- {entry(name)}")
                    if name == ERRORS:
                        lines += [f"{indent}  - {entry(page)}" for page in error_pages]
    missing = below("docs", list(unlisted))
    if missing:
        sys.exit(f"add these pages to a section of {CONTENTS}: {', '.join(missing)}")
    lines.append("\n---\n\n- [Other files]()")
    lines += [f"  - {entry(name)}" for name in sorted(unlisted)]
    return "\n".join(lines) + "\n"


def write(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def write_sources(source: Path, url: str) -> list[str]:
    """Writes what mdBook reads, and returns the chapters that the search leaves out."""
    files = manual_files()
    chapters: dict[str, str] = {}
    unsearched = [ERRORS, V2_CHAPTER, *map(chapter, links(CONTENTS, sections()["Internals"]))]
    for file in files:
        if file.endswith(IMAGES):
            write(source / file, (ROOT / file).read_bytes())
        elif file.endswith(".md"):
            chapters[chapter(file)] = with_site_links(file)
            for path in links(file, read(file)):
                if (ROOT / path).is_dir() and f"{path}/README.md" not in files:
                    chapters[chapter(path)] = directory_page(path, files)
        else:
            text = read(file)
            if url:
                text = INSTALLED_PAGE.sub(lambda page: f"{url}/{page[1]}.html", text)
            write(source / file, text.encode())
            chapters[chapter(file)] = source_page(file, text)
            unsearched.append(chapter(file))

    split_off_v2_help(chapters)
    error_pages = split_errors(chapters)
    for name, text in chapters.items():
        write(source / name, text.encode())
    write(source / "SUMMARY.md", summary(chapters, error_pages).encode())
    return unsearched


def build_site(out: Path) -> None:
    if not shutil.which("mdbook"):
        sys.exit("mdbook is not in PATH: install mdBook 0.5, or add the directory of .ci/tools")
    # mdBook empties the directory first.
    if out.exists() and any(out.iterdir()) and not (out / "toc.html").exists():
        sys.exit(f"{out} holds something other than an earlier site: name a new directory")
    url = os.environ.get("OXETCD_MANUAL_URL", "").rstrip("/")
    with tempfile.TemporaryDirectory() as scratch:
        book = Path(scratch)
        omitted = write_sources(book / "src", url)
        shutil.copytree(HERE / "theme", book / "theme")
        unsearched = "".join(f'"{name}" = {{ enable = false }}\n' for name in omitted)
        write(book / "book.toml", (HERE / "book.toml").read_bytes() + unsearched.encode())
        # The page for a wrong address finds its style sheets through this path.
        settings = {"MDBOOK_OUTPUT__HTML__SITE_URL": f"{urlsplit(url).path}/", "MDBOOK_LOG": "warn"}
        command = ["mdbook", "build", scratch, "--dest-dir", str(out.resolve())]
        built = subprocess.run(command, env=os.environ | settings, capture_output=True, text=True, check=False)
    # mdBook only warns when it takes a <PLACEHOLDER> for HTML.
    if built.returncode or built.stderr:
        sys.exit(f"mdbook reported:\n{built.stderr}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    commands.add_parser("files", help="print the files that a release ships")
    commands.add_parser("site", help="build the site").add_argument("directory", type=Path)
    arguments = parser.parse_args()
    if arguments.command == "files":
        print("\n".join(manual_files()))
    else:
        build_site(arguments.directory)


if __name__ == "__main__":
    main()
