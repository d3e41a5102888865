<script lang="ts">
  import logo from '../logo.svg';
</script>

<div><img src={logo} alt="" width="26" height="26" />Queen</div>

<style>
  div {
    display: flex;
    align-items: center;
    gap: 10px;
    font-size: 1.0625rem;
    font-weight: 650;
  }
</style>
