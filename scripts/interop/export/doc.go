// Package export compares zodbrepl export with the real ZODB's exportFile, on random databases and on one of Python 2,
// and imports a deleted folder into a real Plone. The Python files here write those databases.
package export
