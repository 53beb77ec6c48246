"""Large collections, whose elements are records behind the cache; see "Pages" in ../DESIGN.md."""
