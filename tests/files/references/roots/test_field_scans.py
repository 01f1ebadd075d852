"""A field is scanned once, however many objects there are, and its words go when it does."""

from agent.files.references.words.scanner import scan_field
from agent.records.record import Kind
from tests.support.agents.image_site import image_site


def count_scans():
    """Return the calls of `scan_field`. Its own cache holds only the last few thousand."""
    calls = scan_field.cache_info()
    return calls.hits + calls.misses


async def test_searches_and_walks_scan_only_new_fields_and_forget_old_ones(tmp_path):
    async with image_site(tmp_path) as site:
        await site.add_image("gpu")
        await site.add_bootconfig("gpu", image="gpu", cmdline="quiet")
        await site.references.search()
        before = count_scans()
        await site.references.search()
        await site.references.walk_booted()
        assert count_scans() == before

        for number, cmdline in enumerate(("debug", "quiet"), start=1):
            await site.objects[Kind.BOOTCONFIG].patch("gpu", {"cmdline": cmdline})
            await site.references.search()
            assert count_scans() == before + number


async def test_a_filename_does_not_get_the_words_of_an_equal_description(tmp_path):
    async with image_site(tmp_path) as site:
        site.write("gpu.img")
        await site.add_image("other", description="gpu.img")
        assert (await site.references.search()).find_guesses(["gpu.img"])
        await site.add_image("gpu")
        assert not (await site.references.search()).find_guesses(["gpu.img"])
