// Replaces operator new and operator delete. Linking mimalloc is not enough, because its shared library need
// not override them.
#include <mimalloc-new-delete.h>
