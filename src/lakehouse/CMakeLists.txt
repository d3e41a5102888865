add_subdirectory(lake)
add_subdirectory(iceberg)
add_subdirectory(schema)
add_subdirectory(sink)
