# Builds the unit tests of every module; their sources are in src/<module>/tests.
add_custom_target(unit_tests)

add_subdirectory(support)
add_subdirectory(crash)
add_subdirectory(history)
add_subdirectory(readers)
add_subdirectory(sim)
if(QUEEN_FUZZ)
  add_subdirectory(fuzz)
endif()
