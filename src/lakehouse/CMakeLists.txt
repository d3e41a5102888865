add_subdirectory(lake)
add_subdirectory(iceberg)
add_subdirectory(schema)

foreach(module sink_format latest_format sink_runtime table latest maintenance lake_history mirror sink)
  add_subdirectory(${module})
  if(CMAKE_UNITY_BUILD_BATCH_SIZE GREATER 5)
    # Coroutines are slow to compile; smaller batches keep the rebuild after an edit short.
    set_target_properties(queen_${module} PROPERTIES UNITY_BUILD_BATCH_SIZE 5)
  endif()
  # At -O2, GCC 14 wrongly reports the std::optional in a sorted ManifestObject (GCC bug 80635).
  target_compile_options(queen_${module} PRIVATE $<$<CXX_COMPILER_ID:GNU>:-Wno-maybe-uninitialized>)
endforeach()

add_subdirectory(lake_reader)
add_subdirectory(lake_verify)
add_subdirectory(lake_restore)
