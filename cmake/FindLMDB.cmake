# Defines the imported target LMDB::LMDB. LMDB ships neither a CMake package nor a pkg-config file.
find_path(LMDB_INCLUDE_DIR lmdb.h)
find_library(LMDB_LIBRARY lmdb)
mark_as_advanced(LMDB_INCLUDE_DIR LMDB_LIBRARY)

include(FindPackageHandleStandardArgs)
find_package_handle_standard_args(LMDB REQUIRED_VARS LMDB_LIBRARY LMDB_INCLUDE_DIR)

if(LMDB_FOUND AND NOT TARGET LMDB::LMDB)
  # liblmdb.so may have no SONAME. As an IMPORTED_LOCATION, its absolute path would be recorded in the programs.
  add_library(LMDB::LMDB INTERFACE IMPORTED)
  set_target_properties(LMDB::LMDB PROPERTIES
    INTERFACE_LINK_LIBRARIES ${LMDB_LIBRARY}
    INTERFACE_INCLUDE_DIRECTORIES ${LMDB_INCLUDE_DIR})
endif()
