queen_add_module(disk
  mapped_reads.cc
  posix_disk.cc
  whole_file.cc)
target_link_libraries(queen_disk PUBLIC queen_base)

if(BUILD_TESTING)
  queen_add_unit_tests(disk
    tests/disk_test.cc
    tests/mapped_reads_test.cc)
endif()
