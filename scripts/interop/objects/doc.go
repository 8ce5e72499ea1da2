// Package objects compares filestorage/objects with the real ZODB, on every record of databases that ZODB wrote:
// random ones, one of Python 2, and a Plone site. The Python files here write them, and print what ZODB finds in them.
package objects
