"""The pages that docs/index.md tells an application's developer to read are short, and lead from one to the next."""

import re
from itertools import pairwise

import pytest

from tests.support.server_process import ROOT

DOCS = ROOT / "docs"
MAX_WORDS = 4000
SECTION = (DOCS / "index.md").read_text().partition("## Write an application\n")[2].partition("\n## ")[0]

each_language = pytest.mark.parametrize("language", ["Python", "Java"])


def pages_for(language):
    """Return the pages of the list that is for everybody, and then those of the language's own."""
    shared, *rest = re.split(r"^\w+, in (\w+):$", SECTION, flags=re.MULTILINE)
    own = dict(zip(rest[::2], rest[1::2], strict=True))[language]
    lists = [re.findall(r"\]\((.*?)\)", each) for each in (shared, own)]
    assert all(lists)
    return lists[0] + lists[1]


@each_language
def test_a_developer_reads_at_most_4000_words(language):
    """Words are counted as by `wc -w`, with the code."""
    words = {page: len((DOCS / page).read_text().split()) for page in pages_for(language)}
    assert sum(words.values()) <= MAX_WORDS, words
    assert f"at most {MAX_WORDS:,} words" in SECTION


@each_language
def test_each_page_ends_with_a_link_to_the_next(language):
    for page, following in pairwise(DOCS / page for page in pages_for(language)):
        links = re.findall(r"\]\((.*?)\)", page.read_text().splitlines()[-1])
        assert following.resolve() in [(page.parent / link).resolve() for link in links], page


@each_language
def test_the_site_has_the_same_order(language):
    pages = pages_for(language)
    nav = re.findall(r"\S+\.md", (ROOT / "mkdocs.yml").read_text().partition("\nnav:")[2])
    assert [page for page in nav if page in pages] == pages
