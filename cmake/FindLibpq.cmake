# Finds the static libpq, and defines the target Libpq::Libpq. Its user must define the two functions that the linker
# puts in place of getenv() and pqsecure_read(); src/server/postgres/pq/libpq/hooks.h says why.
set(Libpq_PARTS)
foreach(library libpq.a libpgcommon_shlib.a libpgport_shlib.a gssapi_krb5 ldap)
  string(MAKE_C_IDENTIFIER Libpq_${library} part)
  find_library(${part} ${library})
  list(APPEND Libpq_PARTS ${part})
endforeach()
find_path(Libpq_INCLUDE_DIR libpq-fe.h PATH_SUFFIXES postgresql)

include(FindPackageHandleStandardArgs)
find_package_handle_standard_args(Libpq REQUIRED_VARS ${Libpq_PARTS} Libpq_INCLUDE_DIR)

if(Libpq_FOUND AND NOT TARGET Libpq::Libpq)
  add_library(Libpq::Libpq INTERFACE IMPORTED)
  target_include_directories(Libpq::Libpq INTERFACE ${Libpq_INCLUDE_DIR})
  foreach(part ${Libpq_PARTS})
    target_link_libraries(Libpq::Libpq INTERFACE ${${part}})
  endforeach()
  target_link_libraries(Libpq::Libpq INTERFACE OpenSSL::SSL OpenSSL::Crypto Threads::Threads m)
  # Every static library of a program calls the replacement of getenv(), also if the program uses no connection.
  target_link_options(Libpq::Libpq INTERFACE LINKER:--wrap=pqsecure_read,--wrap=getenv,--undefined=__wrap_getenv)
endif()
